workload: {mix: {cas: 0}}
nemesis:
  steps: [{at: 1s, for: 100ms, do: {fault: drop-reply, with: 502, when: message-point}}]
system:
  name: mine
  error-statuses: [502, 503]
  roles:
    api: {nodes: 2, clients: true, shared-directory: true, start: [cat]}
    db: {nodes: 2, start: [cat]}
  agreement: {get: /state, position: body.applied, digest: body.hash}
  read: {get: "/kv/{{ key }}", ok: "status in [200, 404]", value: body.value}
  write: {put: "/kv/{{ key }}", json: {value: "{{ value }}"}}
