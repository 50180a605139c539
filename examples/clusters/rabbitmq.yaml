# Quorum queues with manual acknowledgements. With `confirms: false`, a message counts as enqueued once it is sent.
# Queues are not replaced during a run: a crash just after a declaration loses the queue, which would hide other bugs.
workload: {name: queue, ops-per-key: 100000}
cluster: {nodes: 3}
load: {rate: 50, op-timeout: 3s}
bounds: {set-up: 120s, heal: 90s}
system:
  name: rabbitmq
  settings: {confirms: true, wal_bytes: 536870912, segment_entries: 4096}
  vary: {wal_bytes: [32768], segment_entries: [64]}
  ports: [epmd, dist, amqp]
  files:
    .erlang.cookie: "{{ run }}"
    plugins: "[]."
    rabbitmq.conf: |
      listeners.tcp.1 = {{ node.amqp }}
      distribution.listener.interface = 127.0.0.1
      net_ticktime = 4
      raft.wal_max_size_bytes = {{ settings.wal_bytes }}
      raft.segment_max_entries = {{ settings.segment_entries }}
      log.connection.level = error
      cluster_formation.peer_discovery_backend = classic_config
      cluster_formation.classic_config.nodes.1 = n1@localhost
      cluster_formation.classic_config.nodes.2 = n2@localhost
      cluster_formation.classic_config.nodes.3 = n3@localhost
  before: [chmod, "600", "{{ node.data }}/.erlang.cookie"]
  env:
    HOME: "{{ node.data }}"
    ERL_EPMD_ADDRESS: 127.0.0.1
    ERL_EPMD_PORT: "{{ node.epmd|port }}"
    ERL_CRASH_DUMP_SECONDS: "0"
    ERL_FLAGS: "-start_epmd false +S 1 +sbwt none +sbwtdcpu none +sbwtdio none"
    RABBITMQ_SCHEDULER_BIND_TYPE: u
    RABBITMQ_NODENAME: "{{ node.name }}@localhost"
    RABBITMQ_DIST_PORT: "{{ node.dist|port }}"
    RABBITMQ_CONFIG_FILE: "{{ node.data }}/rabbitmq.conf"
    RABBITMQ_ENABLED_PLUGINS_FILE: "{{ node.data }}/plugins"
    RABBITMQ_MNESIA_BASE: "{{ node.data }}/db"
    RABBITMQ_LOG_BASE: "{{ node.data }}"
    RABBITMQ_LOGS: "-"
  start:
    - [rabbitmq-server]
    - [epmd]
    - [python3, rabbitmq_peers.py, "{{ peers|map(attribute='name') }}", "{{ peers|map(attribute='dist') }}"]
  failover: 12s
  faults:
    checkpoint:
      do: [sh, rabbitmq_queues.sh, "{{ node.name }}", "{{ node.data }}", "{{ node.epmd|port }}", force_checkpoint]
      takes-down: false
      timeout: 30s
    rebalance:
      do: [sh, rabbitmq_queues.sh, "{{ node.name }}", "{{ node.data }}", "{{ node.epmd|port }}", rebalance, quorum]
      takes-down: false
      timeout: 30s
  client: [python3, rabbitmq_client.py]
  operations: [enqueue, dequeue]
