workload: set
cluster: {nodes: 1}
load: {clients: 4, rate: 30}
system:
  name: datasette
  files:
    config.yaml: |
      permissions: {create-table: true, insert-row: true}
  start: [datasette, serve, "{{ node.data }}/data.db", --create, -c, "{{ node.data }}/config.yaml", -h, "{{ node.main|host }}", -p, "{{ node.main|port }}"]
  init: {post: /data/-/create, json: {table: items, pk: id, columns: [{name: id, type: integer}, {name: list, type: integer}, {name: item, type: integer}]}}
  add: {post: /data/items/-/insert, json: {row: {list: "{{ key }}", item: "{{ value }}"}}}
  read: {get: "/data/items.json?list={{ key }}", value: "body.rows|map(attribute='item')|list"}
