# One round trip against two, over links with a delay of 10 ms: tribunal bench examples/bench/paxos.yaml
name: paxos
matrix: {protocol: [multi-paxos, basic-paxos]}
cluster: {nodes: 3}
workload: {name: register, mix: {read: 0, write: 1, cas: 0}}
nemesis: {links: {delay: 10ms}}
