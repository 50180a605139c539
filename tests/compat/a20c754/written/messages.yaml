workload: {name: register, mix: {cas: 0}}
system:
  name: front
  file-system: ordered
  roles:
    back: {start: [back, "{{ node.main }}"]}
    front: {clients: true, start: [front, "{{ node.main }}"]}
  read: {get: "/{{ key }}", value: body.value}
  write: {put: "/{{ key }}/{{ value }}"}
nemesis:
  steps:
    - {at: 2s, for: 100ms, do: {fault: drop-reply, when: {request: POST /charges}}}
    - {at: 4s, for: 100ms, do: {fault: kill, when: {reply: COMMIT, after: INSERT INTO orders}}}
