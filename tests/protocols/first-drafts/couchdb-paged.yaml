workload: set
cluster: {nodes: 1}
load: {clients: 4, rate: 30, op-timeout: 10s}
system:
  name: couchdb
  files:
    vm.args: "+Bd -noinput\n"
    local.ini: |
      [couchdb]
      single_node = true
      database_dir = {{ node.data }}/db
      view_index_dir = {{ node.data }}/db
      [chttpd]
      bind_address = {{ node.main|host }}
      port = {{ node.main|port }}
      [admins]
      admin = secret
  env:
    COUCHDB_ARGS_FILE: "{{ node.data }}/vm.args"
    COUCHDB_INI_FILES: "etc/default.ini {{ node.data }}/local.ini"
  start: [couchdb]
  http: {headers: {Authorization: "Basic {{ 'admin:secret'|b64 }}"}}
  init:
    - {put: /notes}
    - {post: /notes/_index, json: {index: {fields: [list]}}}
  add: {post: /notes, json: {list: "{{ key }}", item: "{{ value }}"}}
  read:
    post: /notes/_find
    json: {selector: {list: "{{ key }}"}, bookmark: "{{ next }}"}
    value: "body.docs|map(attribute='item')|list"
    repeat: {next: body.bookmark if body.docs}
