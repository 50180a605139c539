doc: Like promise-churn, but the bridge node has a power failure and loses its unsynced data.
repeat-every: 5s
steps:
  - {at: 1s, for: 3200ms, do: {fault: partition, shape: leader-bridge}}
  - {at: 1200ms, for: 1700ms, do: {fault: pause, target: leader}}
  - {at: 2300ms, for: 600ms, do: {fault: power-failure, target: bridge}}
  - {at: 2350ms, for: 1850ms, do: {fault: partition, shape: isolate-leader}}
