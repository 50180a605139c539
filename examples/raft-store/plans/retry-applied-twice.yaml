# A follower behind slow links proposes a write again, while its first proposal is still on its way.
steps:
  - {at: 1s, for: 12s, do: {fault: slow, target: follower, link: {delay: 170ms}}}
