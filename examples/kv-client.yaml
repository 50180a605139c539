cluster: {nodes: 3}
load: {rate: 200, time-limit: 10s}
nemesis: none
system:
  name: kv
  start: [python3, kv.py, "{{ node.main }}", "{{ nodes|map(attribute='main') }}"]
  client: [python3, kv-client.py]
