doc: A fixed sequence of a restart, a torn write, disk errors, connection resets, a bandwidth limit and disk corruption. Needs FUSE.
# A machine that is slow to heal one must not have the next one on top of it: what overlaps is not proven to be healed.
one-at-a-time: true
steps:
  - {at: 1s, for: 500ms, do: {fault: restart, target: leader}}
  - {at: 2500ms, for: 1s, do: {fault: torn-write, target: n1}}
  - {at: 4500ms, for: 1s, do: {fault: disk-full, target: n2}}
  - {at: 7s, for: 1s, do: {fault: disk-error, target: n3}}
  - {at: 9500ms, for: 1500ms, do: {fault: partition, shape: isolate-one, reset: true}}
  - {at: 12s, for: 1500ms, do: {fault: partition, shape: one-way}}
  - {at: 14s, for: 2s, do: {fault: slow, target: leader, link: {bytes-per-second: 40000}}}
  - {at: 17s, for: 1500ms, do: {fault: slow, target: leader, link: {reset-probability: 0.1}}}
  - {at: 20s, for: 3s, do: {fault: bit-flip, target: n1}}
