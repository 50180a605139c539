doc: Every job that Procrastinate has accepted takes effect in the end.
workload: set
system:
  name: procrastinate
  claims: eventual
  env: {STORE: "{{ roles.store[0].main }}", LEDGER: "{{ roles.ledger[0].main }}"}
  version: [python3, -c, "from importlib.metadata import version; print('Procrastinate', version('procrastinate'))"]
  roles:
    store:
      user: postgres
      start: [sh, ../jobs/postgres.sh, "{{ node.data }}/pg", "{{ node.main }}"]
    ledger: {start: [python3, job_ledger.py, "{{ node.data }}", "{{ node.main }}"]}
    worker: {ports: [], start: [sh, supervise.sh, python3, procrastinate_jobs.py, worker], ready: {log: Starting worker}}
    api: {clients: true, start: [python3, procrastinate_jobs.py, api, "{{ node.main }}"]}
  init: [python3, procrastinate_jobs.py, migrate]
  add: {put: "/items/{{ key }}/{{ value }}"}
  read: {get: "/items/{{ key }}", value: body}
  settled: {get: /backlog, ok: body == 0}
load: {clients: 4, rate: 10, op-timeout: 2s}
bounds: {settle: 20s}
