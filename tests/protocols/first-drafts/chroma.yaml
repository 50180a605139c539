workload: set
cluster: {nodes: 1}
load: {clients: 4, rate: 30}
system:
  name: chroma
  start: [chroma, run, --path, "{{ node.data }}", --host, "{{ node.main|host }}", --port, "{{ node.main|port }}"]
  env: {ANONYMIZED_TELEMETRY: "False"}
  init: {post: /api/v2/tenants/default_tenant/databases/default_database/collections, json: {name: notes}, keep: {collection: body.id}}
  add:
    post: "/api/v2/tenants/default_tenant/databases/default_database/collections/{{ collection }}/add"
    json: {ids: ["{{ key }}-{{ value }}"], embeddings: [[1, 2]], metadatas: [{k: "{{ key }}", v: "{{ value }}"}]}
  read:
    post: "/api/v2/tenants/default_tenant/databases/default_database/collections/{{ collection }}/get"
    safe: true
    json: {where: {k: "{{ key }}"}, limit: 20, offset: "{{ next or 0 }}"}
    value: "body.metadatas|map(attribute='v')|list"
    repeat: {next: (next or 0) + 20 if body.ids|length == 20}
