doc: Clock skew. Wall clocks jump, strobe and drift.
start-after: 1s
lanes:
  - every: 300ms..800ms
    for: 1s..2s
    faults:
      - {fault: clock-bump, target: leader, clock: {behind: 5s}}
      - {fault: clock-bump, target: minority, clock: {ahead: 1h}}
      - {fault: clock-strobe, target: one, clock: {ahead: 300ms, every: 50ms}}
      - {fault: clock-drift, target: one, clock: {rate: 0.5}}
      - {fault: clock-drift, target: leader, clock: {rate: 2}}
