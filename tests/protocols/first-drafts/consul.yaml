workload: {name: register, mix: {cas: 0}}
cluster: {nodes: 1}
system:
  name: consul
  ports: [raft, serf, main]
  start: [consul, agent, -server, -bootstrap, -data-dir, "{{ node.data }}", -bind, "{{ node.main|host }}", -client, "{{ node.main|host }}",
          -http-port, "{{ node.main|port }}", -server-port, "{{ node.raft|port }}", -serf-lan-port, "{{ node.serf|port }}",
          -serf-wan-port=-1, -dns-port=-1, -hcl, "disable_update_check = true"]
  write: {put: "/v1/kv/{{ key }}", body: "{{ value }}"}
  # Without `consistent`, a restarted server reads before it has applied its log: hashicorp/consul#2644.
  read: {get: "/v1/kv/{{ key }}?raw&consistent", ok: "status in [200, 404]", value: body|int}
