# etcd through declared gRPC with mutual TLS, under membership changes. Needs etcd, etcdctl and openssl.
#
#   examples/etcd-grpc/certs.sh
#   tribunal run examples/etcd-grpc/test.yaml
#   tribunal run examples/etcd-grpc/test.yaml --set serializable=true --nemesis partition    # stale reads
name: etcd-grpc
cluster: {nodes: 3}
load: {rate: 50, time-limit: 18s}
# etcd 3.4 panics on a request in the second between its own removal and its exit.
logs: {ignore: ["^panic: failed to find local ID in cluster members"]}
system:
  name: etcd-grpc
  settings: {serializable: false}
  ports: [peer, client]
  files: {join: ""}    # the flags of a node that joins again; member.sh writes them
  start: [sh, -c, 'exec etcd "$@" $(cat "$0")', "{{ node.data }}/join",
    "--name={{ node.name }}", "--data-dir={{ node.data }}/etcd", --logger=zap, --strict-reconfig-check=false,
    "--listen-peer-urls=http://{{ node.peer }}", "--initial-advertise-peer-urls=http://{{ node.peer }}",
    "--listen-client-urls=https://{{ node.client }}", "--advertise-client-urls=https://{{ node.client }}",
    "--initial-cluster={% for n in nodes %}{{ n.name }}=http://{{ n.peer }}{{ ',' if not loop.last }}{% endfor %}",
    --client-cert-auth, --trusted-ca-file, certs/ca.pem, --cert-file, certs/server.pem, --key-file, certs/server.key]
  version: [etcd, --version]

  grpc:
    proto: etcd.proto
    tls: {ca: certs/ca.pem, cert: certs/client.pem, key: certs/client.key}
  ready: {call: etcdserverpb.KV/Range, message: {key: "{{ 'ready'|b64 }}"}}
  leader: {call: etcdserverpb.Maintenance/Status, claims: body.leader == body.header.member_id, rank: body.raft_term}
  read:
    call: etcdserverpb.KV/Range
    message: {key: &key "{{ key|b64 }}", serializable: "{{ settings.serializable }}"}
    value: body.kvs[0].value|unb64|int
  write: {call: etcdserverpb.KV/Put, message: {key: *key, value: "{{ value|b64 }}"}}
  cas:
    - call: etcdserverpb.KV/Range
      message: {key: *key}
      keep:
        revision: body.kvs[0].mod_revision or 0
        current: body.kvs[0].value|unb64|int|default(none)
      done: current != expected
      swapped: false
      found: current
    - call: etcdserverpb.KV/Txn
      message:
        compare: [{key: *key, target: MOD, mod_revision: "{{ revision }}"}]
        success: [{request_put: {key: *key, value: "{{ new|b64 }}"}}]
      ok: body.succeeded
      fail: status == 'OK'    # the key has changed in between, perhaps to the same value
      swapped: true

  faults:
    leave:
      do: [./member.sh, remove, &name "{{ node.name }}", &url "http://{{ node.peer }}", &data "{{ node.data }}",
        &others "{% for n in peers %}https://{{ n.client }}{{ ',' if not loop.last }}{% endfor %}",
        certs/ca.pem, certs/client.pem, certs/client.key]
      undo: [./member.sh, add, *name, *url, *data, *others, certs/ca.pem, certs/client.pem, certs/client.key]
      seen: [./member.sh, gone, *name, *url, *data, *others, certs/ca.pem, certs/client.pem, certs/client.key]
      timeout: 1m
nemesis:
  one-at-a-time: true
  steps:
    - {at: 1s, for: 5s, do: {fault: leave, target: leader}}
    - {at: 11s, for: 4s, do: {fault: leave, target: follower}}
