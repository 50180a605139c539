# The bundled cluster against etcd, both with fsync: tribunal bench examples/bench/etcd.yaml
name: against-etcd
matrix: {system: [paxos-kv, etcd]}
cluster: {nodes: 3}
workload: {name: register, mix: {read: 1, write: 1, cas: 0}, value-size: 256}
objectives: {latency: [{p99: 50ms}]}
