name: zookeeper-stale-reads
doc: Servers serve stale reads, without any fault (documented by ZooKeeper)
system: {name: zookeeper, settings: {reads: local}}
cluster: {nodes: 3}
load: {rate: 200, time-limit: 8s}
# The delay keeps followers behind for long enough that a read can see it.
nemesis: {links: {delay: 5ms}}
