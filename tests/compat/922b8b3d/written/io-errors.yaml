cluster: {nodes: 3, proxy-peers: true}
nemesis:
  steps:
    - {at: 1s, for: 1s, do: {fault: short-write, target: n1, when: {call: write, file: wal}}}
    - {at: 3s, for: 1s, do: {fault: partition, shape: isolate-one, target: n2}}
