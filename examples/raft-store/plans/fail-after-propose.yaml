# On slow links, writes are in flight when the leader hands over. The new leader commits them.
links: {delay: 20ms}
lanes:
  - {every: 500ms..1s, for: 50ms, faults: [{fault: take-over, target: follower}]}
