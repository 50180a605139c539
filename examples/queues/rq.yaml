doc: Every job that RQ has accepted takes effect in the end.
workload: set
system:
  name: rq
  claims: eventual
  env: {STORE: "{{ roles.store[0].main }}", LEDGER: "{{ roles.ledger[0].main }}"}
  version: [python3, -c, "from importlib.metadata import version; print('RQ', version('rq'))"]
  roles:
    store:
      start: [redis-server, --bind, "{{ node.main|host }}", --port, "{{ node.main|port }}", --dir, "{{ node.data }}",
        --appendonly, "yes", --appendfsync, always]
    ledger: {start: [python3, job_ledger.py, "{{ node.data }}", "{{ node.main }}"]}
    worker: {ports: [], start: [sh, supervise.sh, python3, rq_jobs.py, worker], ready: {log: Listening on}}
    api: {clients: true, start: [python3, rq_jobs.py, api, "{{ node.main }}"]}
  add: {put: "/items/{{ key }}/{{ value }}"}
  read: {get: "/items/{{ key }}", value: body}
  settled: {get: /backlog, ok: body == 0}
load: {clients: 4, rate: 10, op-timeout: 2s}
bounds: {settle: 30s}
