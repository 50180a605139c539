# `tribunal explore TEST --findings DIRECTORY` replays this finding.
# To accept it until it is fixed, add a line with the key `known` and your reason.
finding: 1
checker: linearizable
anomaly: not-linearizable
workload: register
operations: [read, write, cas]
nemesis: none
differs: {nodes: [2], load: {time-limit: 30s}}
seed: 10011
failed: {failures: 5, runs: 5}
