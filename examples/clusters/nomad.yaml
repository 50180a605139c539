# Registers in Nomad variables. Nomad has no linearizable GET, so with `reads: log` a read is a check-and-set that
# cannot match: it passes through Raft and returns the conflicting variable. `default` and `stale` are the modes of GET.
workload: {name: register, preload: 200}
cluster: {nodes: 3}
load: {rate: 50}
bounds: {set-up: 60s}
x-read: &read {put: "/v1/var/k{{ key }}?cas=1", json: {Items: {v: "-1"}}, ok: status == 409, safe: true}
system:
  name: nomad
  settings: {reads: log, log_entries: 8192, snapshot_interval: 120s}
  vary: {log_entries: [20], snapshot_interval: [1s]}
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
        raft_snapshot_threshold = {{ settings.log_entries }}
        raft_trailing_logs = {{ settings.log_entries }}
        raft_snapshot_interval = "{{ settings.snapshot_interval }}"
        server_join { retry_join = {{ peers|map(attribute='serf')|list|json }}, retry_interval = "1s" }
      }
  start: [nomad, agent, -config, "{{ node.data }}/nomad.hcl"]
  version: [nomad, version]
  failover: 5s
  # Variables cannot be written until the leader has created a key.
  ready: {get: /v1/operator/keyring/keys, ok: status == 200 and body|length > 0}
  leader: {get: /v1/agent/self, claims: body.stats.raft.state == 'Leader', rank: body.stats.raft.term|int}
  # A stale listing is one snapshot of the server's own store. It has no values, but the index of each variable's last write.
  agreement: {get: /v1/vars?stale, position: "(body|map(attribute='ModifyIndex')|list + [0])|max", digest: body}
  faults:
    collect-garbage: {do: [curl, -fsS, -X, PUT, "http://{{ node.http }}/v1/system/gc"], takes-down: false}
    snapshot: {do: [curl, -fsS, -o, /dev/null, "http://{{ node.http }}/v1/operator/snapshot?stale"], takes-down: false}
    transfer-leader:
      do: [curl, -fsS, -X, PUT, "http://{{ node.http }}/v1/operator/raft/transfer-leadership?address={{ node.rpc }}"]
      takes-down: false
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
