# The disk becomes full within a record of the log. The kill then shows what has become of the later records.
steps:
  - {at: 1s, for: 500ms, do: {fault: disk-stays-full, when: {call: write, file: "*.log"}}}
  - {at: 4s, for: 200ms, do: {fault: kill, target: n1}}
