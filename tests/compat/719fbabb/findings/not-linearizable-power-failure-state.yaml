# `tribunal explore TEST --findings DIRECTORY` replays this finding.
# To accept it until it is fixed, add a line with the key `known` and your reason.
finding: 1
checker: linearizable
anomaly: not-linearizable
workload: register
operations: [read, write]
crashes:
  - {crash: power-failure, at: at rest, stage: load, loses: [state]}
differs: {load: {time-limit: 600ms}}
failed: {failures: 5, runs: 5}
