name: eventual
doc: eventual consistency under partitions and kills; replicas must converge without losing acknowledged writes
workload: {name: convergence, mix: {read: 4, write: 5, delete: 1, cas: 0}}
system: {protocol: eventual}
load: {rate: 300, time-limit: 20s}
