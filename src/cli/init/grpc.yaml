workload:
  # Your operations, with a model of one key. Its `state` is none at first. `returns` is the expected
  # result, and `next` the state afterwards.
  operations:
    put:
      value: unique                 # or earlier, 1..5, {one-of: [a, b]}, a list or a map
      next: value
    get:                            # without `next` it is a read, and is repeated at the end
      returns: state
  # check: [python3, invariant.py]  # any program that checks history.jsonl

load: {clients: 4, rate: 50, time-limit: 8s}

cluster: {nodes: 1}

nemesis:
  # Or a random plan, such as `nemesis: [kill, pause]`; `tribunal list` has them all.
  steps:
    - {at: 3s, for: 500ms, do: {fault: kill, target: n1}}

system:
  name: my-service
  shares-nothing: true              # explore runs several clusters at once; delete this if your service fixes a port or a path
  ports: [peer, main]               # clients use the last
  # The starter service is a node of Tribunal's own key-value store. Replace it with your service,
  # which must stay in the foreground. node.data is a directory that survives restarts.
  start: [PROGRAM, node, --id, "1", --data, "{{ node.data }}",
    --peer-listen, "{{ node.peer }}", --client-listen, "{{ node.main }}"]
  grpc:
    proto: starter.proto            # read at run time; no code is generated
    # tls: {ca: ca.pem, cert: client.pem, key: client-key.pem}
    # metadata: {authorization: "Bearer {{ env.TOKEN }}"}

  # A unary call for each operation. Messages are in protobuf's JSON form, where bytes are base64.
  # A response that is not `ok` leaves the outcome unknown, unless `fail` says that it had no effect.
  put:
    call: paxoskv.v1.Kv/Execute
    message: {put: {key: "k{{ key }}", value: "{{ value|b64 }}"}}
    ok: status == "OK" and not body.error
  get:
    call: paxoskv.v1.Kv/Execute
    message: {get: {key: "k{{ key }}"}}
    ok: status == "OK" and not body.error
    value: body.value.value|unb64|int
