# A test for Tribunal. `tribunal schema` describes every key.

workload:
  # Your operations, with a model of one key. Here a key is a seat, and its `state` is the booking
  # that holds it, or none. `returns` is the expected result, and `next` the state afterwards.
  operations:
    reserve:
      value: unique                 # or earlier, 1..5, {one-of: [a, b]}, a list or a map
      returns: state is none
      next: value if state is none else state
      # idempotent: true            # resend it with the same {{ id }}; it must take effect once
    cancel:
      value: earlier
      returns: state == value
      next: none if state == value else state
    holder:                         # without `next` it is a read, and is repeated at the end
      returns: state
  # check: [python3, invariant.py]  # any program that checks history.jsonl

load: {clients: 4, rate: 50, time-limit: 20s}

cluster:
  on: docker
  compose: "compose.yaml"
  # ports: {app.main: 8080}       # if the service exposes no port, or several

nemesis:
  # A fault can name any service, or one replica of it, such as app1.
  steps:
    - {at: 3s, for: 1s, do: {fault: partition, groups: [["web"], ["cache"]]}}

system:
  name: my-application
  # Each role is the service of that name. `clients` marks those that get the requests, and `ports: []` a worker.
  roles:
    "cache": {}
    "web": {clients: true}
  # ready: {get: /health}           # by default a node is ready once it accepts a connection
  # http: {tls: {ca: ca.pem}, headers: {Authorization: "Bearer {{ env.TOKEN }}"}}

  # A request for each operation. `value` is its result, from `status`, `headers` and `body`.
  # A response that is not `ok` leaves the outcome unknown, unless `fail` says that it had no effect.
  reserve:
    put: "/seats/{{ key }}/{{ value }}"
    ok: status in [200, 409]        # a refusal is a result too
    value: status == 200
  cancel:
    delete: "/seats/{{ key }}/{{ value }}"
    ok: status in [200, 409]
    value: status == 200
  holder:
    get: "/seats/{{ key }}"
    value: body.holder
