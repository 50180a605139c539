name: retry-storm
doc: A service whose retries keep it overloaded after a surge. --set retry-budget=true limits them.
workload: {name: register, mix: {cas: 0}}
cluster: {nodes: 1}
load: {clients: 50, rate: 20, time-limit: 18s, op-timeout: 5s}
nemesis:
  steps: [{at: 5s, for: 3s, do: {fault: surge, factor: 5}}]
objectives:
  availability: {recover-within: 5s}
  recovery: {throughput-within: 5s}
system:
  name: retry-storm
  settings: {retry-budget: false}
  start: [python3, retrying_service.py, "{{ node.main }}", "{{ 'true' if settings['retry-budget'] else 'false' }}"]
  fail: status == 503
  read: {get: "/{{ key }}", value: body.value}
  write: {put: "/{{ key }}/{{ value }}"}
