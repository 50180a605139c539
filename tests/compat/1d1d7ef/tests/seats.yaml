doc: Two app servers book seats in PostgreSQL. --set bug=check-then-act, stale-cache or double-charge.

workload:
  keys: 3                               # A key is a seat. Few seats mean much contention.
  initial: {holder: null, paid: 0}
  operations:
    reserve:
      value: unique                     # the customer
      returns: state.holder is none
      next: state|with('holder', value) if state.holder is none else state
    cancel:
      value: earlier
      returns: state.holder == value
      next: state|with('holder', none) if state.holder == value else state
    pay: {value: 1..9, idempotent: true, next: "state|with('paid', state.paid + value)"}
    look-up: {returns: state, weight: 2}

system:
  name: seats
  settings: {bug: none}
  roles:
    db: {user: postgres, start: [postgres.sh, "{{ node.data }}/pg", "{{ node.main }}"]}
    app:
      nodes: 2
      clients: true
      start: [python3, app.py, serve, "{{ node.main }}"]
      env: {DB: "{{ roles.db[0].main }}", BUG: "{{ settings.bug }}"}
  init: [python3, app.py, migrate, "{{ roles.db[0].main }}"]
  fail: status == 503
  reserve: {put: "/seats/{{ key }}/holder/{{ value }}", ok: "status in [200, 409]", value: status == 200}
  cancel: {delete: "/seats/{{ key }}/holder/{{ value }}", ok: "status in [200, 409]", value: status == 200}
  pay: {post: "/seats/{{ key }}/payments", headers: {Idempotency-Key: "{{ id }}"}, json: {amount: "{{ value }}"}}
  look-up: {get: "/seats/{{ key }}", value: body}

load: {clients: 8, rate: 80, time-limit: 20s, op-timeout: 2s}
nemesis:
  steps:
    - {at: 2s, for: 3s, do: {fault: partition, groups: [[app1], [db]]}}
    - {at: 7s, for: 3s, do: {fault: partition, groups: [[app2], [db]]}}
    - {at: 11s, for: 500ms, do: {fault: kill, target: db}}
    - {at: 17s, for: 500ms, do: {fault: kill, target: app1}}
