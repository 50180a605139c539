# Registers in Nomad variables. Nomad has no linearizable GET, so with `reads: log` a read is a check-and-set that
# cannot match: it passes through Raft and returns the conflicting variable. `default` and `stale` are the modes of GET.
workload: register
cluster: {nodes: 3}
load: {rate: 50}
bounds: {set-up: 60s}
x-read: &read {put: "/v1/var/k{{ key }}?cas=1", json: {Items: {v: "-1"}}, ok: status == 409, safe: true}
system:
  name: nomad
  settings: {reads: log}
  ports: [rpc, serf, http]
  files:
    nomad.hcl: |
      name = "{{ node.name }}"
      data_dir = "{{ node.data }}/nomad"
      bind_addr = "{{ node.http|host }}"
      disable_update_check = true
      ports { http = {{ node.http|port }}, rpc = {{ node.rpc|port }}, serf = {{ node.serf|port }} }
      advertise { http = "{{ node.http }}", rpc = "{{ node.rpc }}", serf = "{{ node.serf }}" }
      limits { http_max_conns_per_client = 0, rpc_max_conns_per_client = 0 }
      autopilot { cleanup_dead_servers = false }
      server {
        enabled = true
        bootstrap_expect = {{ nodes|length }}
        server_join { retry_join = {{ peers|map(attribute='serf')|list|json }}, retry_interval = "1s" }
      }
  start: [nomad, agent, -config, "{{ node.data }}/nomad.hcl"]
  version: [nomad, version]
  failover: 5s
  ready: {get: /v1/vars}
  leader: {get: /v1/agent/self, claims: body.stats.raft.state == 'Leader', rank: body.stats.raft.term|int}
  read:
    - {<<: *read, if: settings.reads == 'log', value: body.Items.v|int}
    - if: settings.reads != 'log'
      get: "/v1/var/k{{ key }}{{ '?stale' if settings.reads == 'stale' }}"
      ok: status in [200, 404]
      value: body.Items.v|int
  write: {put: "/v1/var/k{{ key }}", json: {Items: {v: "{{ value|string }}"}}}
  cas:
    - {<<: *read, keep: {index: body.ModifyIndex}, done: body.Items.v|int != expected, swapped: false}
    - {put: "/v1/var/k{{ key }}?cas={{ index }}", json: {Items: {v: "{{ new|string }}"}}, fail: status == 409, swapped: true}
