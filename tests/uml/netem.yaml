name: netem
doc: Each of netem's faults on one pair of links, one after the other, for a machine with one slow processor (tests/uml/netem.sh).
# With a third node as the leader, n1 and n2 would not talk, and no fault would take effect.
cluster: {on: netns, nodes: 2}
system: {heartbeat: 200ms, lease: 3s, election: 1s..2s}
load: {clients: 2, rate: 5, time-limit: 100s, op-timeout: 5s, attempt-timeout: 5s}
nemesis:
  # Faults that overlap cannot each be proven healed, and this machine is slow to see that one is:
  # each fault waits for the one before. Two links only: to look at a link costs a few programs.
  # The delay is far above what the busy machine itself adds.
  one-at-a-time: true
  steps:
    - {at: 2s, for: 6s, do: {fault: slow, target: n1, peers: n2, link: {delay: 400ms, jitter: 50ms}}}
    - {at: 12s, for: 6s, do: {fault: duplicate, target: n1, peers: n2, link: {duplicate: 0.3}}}
    - {at: 22s, for: 6s, do: {fault: reorder, target: n1, peers: n2, link: {reorder: 0.3, delay: 30ms}}}
    - {at: 32s, for: 6s, do: {fault: corrupt, target: n1, peers: n2, link: {corrupt: 0.1}}}
