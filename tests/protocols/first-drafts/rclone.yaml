workload: set
cluster: {nodes: 1}
load: {clients: 4, rate: 30}
system:
  name: rclone
  env: {RCLONE_CONFIG: "{{ node.data }}/rclone.conf", RCLONE_CONFIG_STORE_TYPE: alias, RCLONE_CONFIG_STORE_REMOTE: "{{ node.data }}/store"}
  start: [rclone, rcd, --rc-no-auth, --rc-addr, "{{ node.main }}"]
  add: {post: /operations/mkdir, json: {fs: "store:", remote: "{{ key }}/{{ value }}", _async: true}}
  read: {post: /operations/list, json: {fs: "store:", remote: "{{ key }}"}, ok: "status in [200, 404]", value: "body.list|map(attribute='Name')|map('int')|list"}
