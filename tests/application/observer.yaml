workload: {name: register, mix: {cas: 0}}
cluster: {on: docker, compose: compose.yaml, relay: true}
load: {clients: 2, rate: 10, time-limit: 16s, op-timeout: 5s}
system:
  name: observer
  roles: {back: {clients: true}, front: {ports: []}}
  read: {get: "/{{ key }}", value: body.value}
  write: {put: "/{{ key }}/{{ value }}"}
