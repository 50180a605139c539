workload: {name: register, mix: {cas: 0}}
cluster: {nodes: 1}
system:
  name: vault
  files:
    vault.hcl: |
      storage "inmem" {}
      listener "tcp" {
        address = "{{ node.main }}"
        tls_disable = true
      }
      disable_mlock = true
      disable_clustering = true
      api_addr = "http://{{ node.main }}"
    unseal.sh: |
      # Initialises once, unseals at each start, and makes a token with a known id.
      cd "$1"; V="http://$2/v1"
      until curl -s -o /dev/null $V/sys/seal-status; do sleep 0.1; done
      curl -sf -XPUT $V/sys/init -d '{"secret_shares":1,"secret_threshold":1}' > keys.json
      curl -s -o /dev/null -XPUT $V/sys/unseal -d "{\"key\":\"$(cut -d'"' -f4 keys.json)\"}"
      H="X-Vault-Token: $(sed 's/.*root_token":"//;s/".*//' keys.json)"
      curl -s -o /dev/null -H "$H" $V/sys/mounts/kv -d '{"type":"kv"}'
      curl -s -o /dev/null -H "$H" $V/auth/token/create -d '{"id":"tester"}'
      exec sleep infinity
  start:
    - [vault, server, -config, "{{ node.data }}/vault.hcl"]
    - [sh, "{{ node.data }}/unseal.sh", "{{ node.data }}", "{{ node.main }}"]
  ready: {get: /v1/sys/health}
  http: {headers: {X-Vault-Token: tester}}
  write: {put: "/v1/kv/{{ key }}", json: {value: "{{ value }}"}}
  read: {get: "/v1/kv/{{ key }}", ok: "status in [200, 404]", value: body.data.value}
