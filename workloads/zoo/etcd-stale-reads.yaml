name: etcd-stale-reads
doc: A partitioned member serves stale serializable reads (documented by etcd)
system: {name: etcd, settings: {serializable: true}}
cluster: {nodes: 3}
load: {rate: 200, time-limit: 16s}
nemesis: {steps: [{at: 3s, for: 10s, do: {fault: partition, shape: isolate-leader}}]}
