doc: All simulated faults at once, without pause; the hardest plan for tribunal sim.
start-after: 300ms
links: {delay: 200us, jitter: 6ms, loss: 0.02, duplicate: 0.03}
lanes:
  - every: 100ms..700ms
    for: 30ms..900ms
    faults:
      - {fault: kill, target: leader, weight: 2}
      - {fault: kill, target: minority}
      - {fault: kill, target: majority}
      - {fault: kill, target: all}
      - {fault: power-failure, target: leader}
      - {fault: power-failure, target: all}
      - {fault: torn-write, target: majority}
      - {fault: restart, target: one}
      - {fault: stop, target: leader}
      - {fault: disk-error, target: one}
  - every: 200ms..900ms
    for: 50ms..1500ms
    faults:
      - {fault: pause, target: leader, weight: 2}
      - {fault: pause, target: minority}
      - {fault: slow-disk, target: minority, disk: {sync-delay: 80ms}}
  - every: 100ms..800ms
    for: 200ms..2s
    faults:
      - {fault: partition, shape: isolate-leader}
      - {fault: partition, shape: leader-minority}
      - {fault: partition, shape: halves}
      - {fault: partition, shape: bridge}
      - {fault: partition, shape: leader-bridge}
      - {fault: partition, shape: majorities-ring}
      - {fault: partition, shape: one-way}
      - {fault: partition, shape: leader-deaf}
      - {fault: partition, shape: leader-mute}
      - {fault: partition, shape: isolate-one, reset: true}
      - {fault: partition, shape: clients-deaf, target: leader}
  - every: 200ms..900ms
    for: 100ms..1200ms
    faults:
      - {fault: slow, target: one, link: {delay: 30ms, jitter: 60ms}}
      - {fault: loss, target: all, link: {loss: 0.15}}
      - {fault: duplicate, target: all, link: {duplicate: 0.2}}
      - {fault: reorder, target: all, link: {delay: 8ms, reorder: 0.2}}
  - every: 200ms..900ms
    for: 300ms..2s
    faults:
      - {fault: clock-bump, target: leader, clock: {behind: 5s}}
      - {fault: clock-bump, target: minority, clock: {ahead: 60s}}
      - {fault: clock-strobe, target: one, clock: {ahead: 700ms, every: 60ms}}
      - {fault: clock-drift, target: leader, clock: {rate: 0.5}}
steps:
  # Once: of disks that are lost only a minority may be without memory at a time.
  - {at: 4s, for: 1s, do: {fault: wipe, target: one}}
