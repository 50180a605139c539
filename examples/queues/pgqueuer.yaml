doc: Every job that PGQueuer has accepted takes effect in the end.
workload: set
system:
  name: pgqueuer
  claims: eventual
  settings: {driver: connection}
  env: {STORE: "{{ roles.store[0].main }}", LEDGER: "{{ roles.ledger[0].main }}", DRIVER: "{{ settings.driver }}"}
  version: [python3, -c, "from importlib.metadata import version; print('PGQueuer', version('pgqueuer'))"]
  roles:
    store:
      user: postgres
      start: [sh, ../jobs/postgres.sh, "{{ node.data }}/pg", "{{ node.main }}"]
    ledger: {start: [python3, job_ledger.py, "{{ node.data }}", "{{ node.main }}"]}
    worker: {ports: [], start: [sh, supervise.sh, python3, pgqueuer_jobs.py, worker], ready: {log: Starting worker}}
    api: {clients: true, start: [python3, pgqueuer_jobs.py, api, "{{ node.main }}"]}
  init: [python3, pgqueuer_jobs.py, migrate]
  add: {put: "/items/{{ key }}/{{ value }}"}
  read: {get: "/items/{{ key }}", value: body}
  settled: {get: /backlog, ok: body == 0}
load: {clients: 4, rate: 10, op-timeout: 2s}
bounds: {settle: 30s}
