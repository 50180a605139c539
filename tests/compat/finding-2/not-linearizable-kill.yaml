# `tribunal explore TEST --findings DIRECTORY` replays this finding.
# To accept it until it is fixed, add a line with the key `known` and your reason.
finding: 2
checker: linearizable
anomaly: not-linearizable
workload: register
operations: [read, write]
crashes:
  - {crash: kill, at: at rest, stage: load}
differs: {load: {time-limit: 600ms}}
failed: {failures: 4, runs: 5}
extent: {writes: 1, of: 51}
gone: true
