# A service with a known capacity and service time: tribunal bench examples/bench/queue.yaml
name: queue
cluster: {nodes: 1}
workload: {name: register, mix: {cas: 0}}
system:
  name: queue
  # 4 workers that take 20 ms each serve 200 requests a second. `stall: 4` stops all for 1 s after 4 s of load.
  # `cpu-ms` adds computation to each request, and `tail-ms` delays three responses in a hundred.
  settings: {workers: 4, service-ms: 20, cpu-ms: 0, tail-ms: 0, stall: 0, bug: false}
  start: [python3, queue_service.py, "{{ node.main }}", "{{ settings|json }}"]
  read: {get: "/{{ key }}", value: body}
  write: {put: "/{{ key }}", json: "{{ value }}"}
