cluster: {nodes: 3}
load: {rate: 50, time-limit: 20s}
objectives: {recovery: {throughput-within: 5s, max-drop: 0.5}}
nemesis:
  steps:
    - {at: 3s, for: 2s, do: {fault: surge, factor: 4}}
    - {at: 8s, for: 1s, do: {fault: disk-stays-full, target: n1, when: {call: write, file: wal}}}
    - {at: 12s, for: 1s, do: {fault: bit-flip, target: n2, file: snapshot}}
