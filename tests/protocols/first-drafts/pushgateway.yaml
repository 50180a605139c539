workload: {name: register, mix: {cas: 0}}
cluster: {nodes: 1}
system:
  name: pushgateway
  start: [prometheus-pushgateway, "--web.listen-address={{ node.main }}", "--persistence.file={{ node.data }}/metrics"]
  write: {put: "/metrics/job/k{{ key }}", body: "v {{ value }}\n"}
  read:
    get: /api/v1/metrics
    value: "(body.data|selectattr('labels.job', 'eq', 'k' ~ key)|first).v.metrics[0].value|int"
