name: register-basic
doc: the register test against Basic Paxos, which runs prepare and accept for every command
cluster: {protocol: basic-paxos}
load: {rate: 60, op-timeout: 2s}
workload: {ops-per-key: 80}
