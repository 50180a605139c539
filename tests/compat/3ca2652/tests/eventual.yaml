name: eventual
doc: copies that agree later, with partitions and kills; left alone, all copies must come to hold the same, and no acknowledged write be lost
workload: {name: convergence, mix: {read: 4, write: 5, delete: 1, cas: 0}}
system: {protocol: eventual}
load: {rate: 300, time-limit: 20s}
