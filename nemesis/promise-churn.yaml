doc: The leader is paused while another is elected through a bridge node; that node restarts and reaches only the first.
repeat-every: 5s
steps:
  - {at: 1s, for: 3200ms, do: {fault: partition, shape: leader-bridge}}
  - {at: 1200ms, for: 1700ms, do: {fault: pause, target: leader}}
  - {at: 2300ms, for: 600ms, do: {fault: kill, target: bridge}}
  - {at: 2350ms, for: 1850ms, do: {fault: partition, shape: isolate-leader}}
