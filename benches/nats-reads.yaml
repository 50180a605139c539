# A case of clusters.py. It has no compare-and-set, which NATS 2.9.10 gets wrong even without faults.
system: {name: nats, claims: linearizable}
workload: {name: register, mix: {cas: 0}}
load: {rate: 50}
