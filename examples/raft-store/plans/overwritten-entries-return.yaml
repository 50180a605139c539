# An isolated leader has entries that the next leader overwrites. Then it restarts.
links: {delay: 20ms}
steps:
  - {at: 500ms, for: 1500ms, do: {fault: partition, shape: isolate-leader}}
  - {at: 2600ms, for: 100ms, do: {fault: kill, target: all}}
repeat-every: 5s
