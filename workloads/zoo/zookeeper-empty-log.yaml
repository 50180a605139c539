name: zookeeper-empty-log
doc: A crash between creating a transaction log and writing its header prevents every start (ZOOKEEPER-2332, fixed in 3.9.3)
system: {name: zookeeper, failover: 5s}
cluster: {nodes: 1}
load: {rate: 50, time-limit: 20s}
nemesis:
  steps:
    # A server begins a new log after each start.
    - {at: 1s, for: 500ms, do: {fault: kill}}
    - {at: 1200ms, for: 100ms, do: {fault: kill, when: {call: write, file: "*/log.*", after: create}}}
