# An isolated leader appends entries that the next leader overwrites. Then it restarts.
steps:
  - {at: 1s, for: 2s, do: {fault: partition, shape: isolate-leader}}
  - {at: 4s, for: 200ms, do: {fault: kill, target: all}}
repeat-every: 6s
