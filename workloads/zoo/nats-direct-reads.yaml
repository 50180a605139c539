name: nats-direct-reads
doc: Replicas serve stale direct reads, without any fault
system: {name: nats, claims: linearizable, settings: {reads: direct}}
cluster: {nodes: 3}
workload: {name: register, mix: {read: 4, write: 3, cas: 0}}
load: {rate: 400, time-limit: 8s}
# On loopback a replica is behind for microseconds only.
nemesis: {links: {delay: 5ms}}
