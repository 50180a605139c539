# A leader hands over, and is isolated before it hears of the election. Its successor takes writes at once.
links: {delay: 30ms}
steps:
  - {at: 900ms, for: 1s, do: {fault: partition, shape: isolate-leader, when: {log: "^Candidate"}}}
  - {at: 1s, for: 50ms, do: {fault: take-over, target: follower}}
repeat-every: 2500ms
