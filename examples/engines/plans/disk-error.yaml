doc: Writes fail for a second.
steps:
  - {at: 3s, for: 1s, do: {fault: disk-error, target: n1}}
