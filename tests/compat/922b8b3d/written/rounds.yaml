cluster: {nodes: 3}
load: {rate: 50, time-limit: 3m}
nemesis:
  steps:
    - {at: 1s, for: 2s, do: {fault: partition, shape: isolate-leader}}
    - {at: 3s, for: 300ms, do: {fault: kill, target: "2nd-leader,1st-follower"}}
  rounds: {count: 4, vary: 1.5, await-leader: [2s], rest: 1s, focus: {node: 1st-leader, at: 2s, for: 1s}}
