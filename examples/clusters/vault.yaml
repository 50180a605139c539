# Sets in Vault's versioned key-value engine on Raft storage. An add reads the set and writes it back.
# With `cas: false` it does so without check-and-set, and concurrent adds overwrite each other.
workload: set
cluster: {nodes: 3}
load: {rate: 50}
bounds: {set-up: 90s, heal: 60s}
system:
  name: vault
  settings: {cas: true}
  ports: [raft, http]
  files:
    vault.hcl: |
      api_addr = "http://{{ node.http }}"
      cluster_addr = "https://{{ node.raft }}"
      disable_mlock = true
      listener "tcp" { address = "{{ node.http }}", cluster_address = "{{ node.raft }}", tls_disable = true }
      storage "raft" {
        path = "{{ node.data }}"
        node_id = "{{ node.name }}"
        performance_multiplier = 1
        autopilot_update_interval = "1s"
        autopilot_reconcile_interval = "2s"
        retry_join { leader_api_addr = "http://{{ nodes[0].http }}" }
      }
  start:
    - [vault, server, -config, "{{ node.data }}/vault.hcl"]
    - [python3, vault_operator.py, unseal, "{{ node.http }}", "{{ node.data }}"]
  init: [python3, vault_operator.py, init, "{{ node.http }}", "{{ nodes|map(attribute='data') }}"]
  version: [vault, version]
  failover: 8s
  http: {headers: {X-Vault-Token: tester}}
  ready: {get: /v1/kv/config}
  leader: {get: /v1/sys/leader, claims: body.is_self, rank: body.raft_committed_index}
  read:
    get: "/v1/kv/data/{{ key }}"
    ok: status == 200 or (status == 404 and body.errors == []) # A missing mount is a 404 too.
    value: body.data.data.elements or []
  add:
    - get: "/v1/kv/data/{{ key }}"
      ok: status == 200 or (status == 404 and body.errors == [])
      keep: {elements: "body.data.data.elements or []", version: body.data.metadata.version or 0}
    - post: "/v1/kv/data/{{ key }}"
      json: {options: "{{ {'cas': version} if settings.cas else {} }}", data: {elements: "{{ elements + [value] }}"}}
      ok: status == 200 or status == 307
      done: status == 200
      fail: status == 400 and 'did not match the current version' in body.errors[0]
    # A standby also answers 307 after it has forwarded a write and lost the response. So the step above accepts the
    # redirect in order not to follow it, and this one, which never succeeds, leaves the outcome unknown.
    - {get: /v1/sys/leader, ok: status != status}
