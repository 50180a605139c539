cluster: {nodes: 1}

nemesis:
  # Or a random plan, such as `nemesis: [kill, pause]`; `tribunal list` has them all.
  steps:
    - {at: 3s, for: 500ms, do: {fault: kill, target: n1}}

system:
  name: my-service
  shares-nothing: true              # explore runs several clusters at once; delete this if your service fixes a port or a path
  # Replace this with your service. It must stay in the foreground and listen on node.main
  # (HOST:PORT). node.data is a directory that survives restarts.
  start: [python3, starter_service.py, "{{ node.main }}", "{{ node.data }}"]
  # init: [./migrate, "{{ node.main }}"]  # runs once, when all nodes listen
