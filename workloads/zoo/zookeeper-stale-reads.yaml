name: zookeeper-stale-reads
doc: Servers serve stale reads, without any fault (documented by ZooKeeper)
system: {name: zookeeper, settings: {reads: local}}
cluster: {nodes: 3}
load: {rate: 400, time-limit: 8s}
nemesis: none
