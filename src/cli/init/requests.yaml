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
