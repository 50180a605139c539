workload: set
cluster: {nodes: 1}
load: {clients: 4, rate: 30}
system:
  name: influxdb
  ports: [rpc, main]
  start: [influxd, run, -config, /dev/null]
  env:
    INFLUXDB_REPORTING_DISABLED: "true"
    INFLUXDB_BIND_ADDRESS: "{{ node.rpc }}"
    INFLUXDB_HTTP_BIND_ADDRESS: "{{ node.main }}"
    INFLUXDB_META_DIR: "{{ node.data }}/meta"
    INFLUXDB_DATA_DIR: "{{ node.data }}/data"
    INFLUXDB_DATA_WAL_DIR: "{{ node.data }}/wal"
  init: {post: "/query?q=create+database+t"}
  add: {post: "/write?db=t", body: "m{{ key }} v={{ value }}i {{ value }}"}
  read: {get: "/query?db=t&q=select+v+from+m{{ key }}", value: "body.results[0].series[0].values|map('last')|list"}
