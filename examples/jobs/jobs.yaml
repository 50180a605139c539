doc: Every accepted order is charged exactly once. --set bug=early-ack, dual-write or blind-retry.
workload: set
system:
  name: jobs
  claims: eventual
  settings: {bug: none}
  env:
    BUG: "{{ settings.bug }}"
    DB: "{{ roles.db[0].main }}"
    BROKER: "{{ roles.broker[0].main }}"
    PAYMENTS: "{{ roles.payments[0].main }}"
  roles:
    db: {user: postgres, start: [sh, postgres.sh, "{{ node.data }}/pg", "{{ node.main }}"]}
    broker: {start: [redis-server, --bind, "{{ node.main|host }}", --port, "{{ node.main|port }}", --dir, "{{ node.data }}"]}
    payments: {start: [python3, shop.py, payments, "{{ node.main }}"], env: {LEDGER: "{{ node.data }}/ledger"}}
    relay: {ports: [], start: [python3, shop.py, relay]}
    worker:
      ports: []
      start: [python3, shop.py, worker, -c, "2", -l, info, --without-gossip, --without-mingle, --without-heartbeat]
      ready: {log: "ready\\."}
    api: {clients: true, start: [python3, shop.py, api, "{{ node.main }}"]}
  init: [python3, shop.py, migrate]
  add: {post: "/customers/{{ key }}/orders", json: {item: "{{ value }}"}, ok: status == 202}
  read: {get: "/customers/{{ key }}/charges", value: body.items}
  settled: {get: /backlog, ok: body.pending == 0}
load: {clients: 4, rate: 20, op-timeout: 2s}
# How long a missing charge is awaited. It must exceed the time after which a job is delivered again.
bounds: {settle: 30s}
nemesis: message-points
