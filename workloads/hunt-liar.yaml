name: hunt-liar
doc: the hunt test under Byzantine agreement, with a node that forges messages
fail-fast: true
workload: {keys: 4, ops-per-key: 120}
system: {protocol: bft, lies: {n1: forge}}
load: {rate: 200, time-limit: 15s}
