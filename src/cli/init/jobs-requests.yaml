  claims: eventual
  # ready: {get: /health}           # by default a node is ready once it accepts a connection

  # Fill in: a request that submits a job for the item `value` under `key`.
  add: {post: "/customers/{{ key }}/orders", json: {item: "{{ value }}"}, ok: status == 202}
  # Fill in: a request that lists the items of `key` whose jobs took effect, each as often as it did.
  read: {get: "/customers/{{ key }}/charges", value: body.items}
  # Fill in: a probe that holds when no job is queued, running or waiting to be delivered again.
  settled: {get: /backlog, ok: body.pending == 0}
