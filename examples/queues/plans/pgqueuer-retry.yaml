doc: Lost updates of the queue. A retry has the same name as a fetch and a heartbeat, so it takes several tries.
lanes:
  - {every: 200ms..600ms, for: 50ms, faults: [{fault: drop-request, when: {request: UPDATE pgqueuer, from: worker, nth: 3}}]}
