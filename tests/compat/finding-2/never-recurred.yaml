# `tribunal explore TEST --findings DIRECTORY` replays this finding.
# To accept it until it is fixed, add a line with the key `known` and your reason.
finding: 2
checker: linearizable
anomaly: not-linearizable
workload: register
operations: [read, write]
nemesis:
  steps:
    - {at: 1.005s, for: 1s, do: {fault: kill, target: n1}}
  one-at-a-time: true
differs: {load: {time-limit: 3s}, workload: {ops-per-key: 20}}
seed: 1251879205
failed: {failures: 0, runs: 2}
build: 5c1f0e7a9b3d2468
extent: {writes: 6, of: 6}
