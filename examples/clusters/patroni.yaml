# Three PostgreSQL servers under Patroni. With `synchronous: false`, a failover may lose committed transactions.
# Only the final reads run: a write that was visible but never acknowledged may be lost even in synchronous mode.
workload: {name: set, mix: {read: 0}}
load: {rate: 50}
bounds: {set-up: 90s, heal: 90s}
system:
  name: patroni
  settings: {synchronous: true, isolation: read committed}
  sql: {dialect: postgres}
  failover: 35s # Patroni allows no `ttl` below 20 s.
  init: # No standby can take over until etcd names it as synchronous.
    - sh
    - -c
    - until curl -s --noproxy '*' {{ node.api }}/cluster | grep -q {{ 'sync_standby' if settings.synchronous else 'streaming' }}; do sleep 0.5; done
  roles:
    etcd:
      ports: [peer, main]
      start: [etcd, --data-dir, "{{ node.data }}/etcd", --initial-cluster, "default=http://{{ node.peer }}",
        --listen-peer-urls, "http://{{ node.peer }}", --initial-advertise-peer-urls, "http://{{ node.peer }}",
        --listen-client-urls, "http://{{ node.main }}", --advertise-client-urls, "http://{{ node.main }}"]
    pg:
      nodes: 3
      clients: true
      user: postgres
      ports: [api, main]
      start: [patroni]
      version: [patroni, --version]
      leader: {run: [curl, -s, --noproxy, "*", "http://{{ node.api }}/patroni"], claims: body.role == 'primary', rank: body.timeline}
      env:
        PATRONI_CONFIGURATION: |
          scope: test
          name: {{ node.name }}
          restapi: {listen: "{{ node.api }}"}
          etcd3: {host: "{{ roles.etcd[0].main }}"}
          watchdog: {mode: "off"}
          bootstrap:
            initdb: [data-checksums, {locale: C}, {encoding: UTF8}, {wal-segsize: "1"}]
            dcs:
              ttl: 20
              loop_wait: 1
              retry_timeout: 3
              synchronous_mode: {{ settings.synchronous }}
              synchronous_mode_strict: {{ settings.synchronous }}
              postgresql: {use_pg_rewind: true}
          postgresql:
            listen: "{{ node.main }}"
            connect_address: "{{ node.main }}"
            data_dir: "{{ node.data }}/pg"
            pgpass: "{{ node.data }}/pgpass"
            authentication:
              superuser: {username: postgres}
              replication: {username: replicator}
            pg_hba: [host all all samenet trust, host replication all samenet trust]
            basebackup: {checkpoint: fast}
            parameters: {unix_socket_directories: "", shared_buffers: 16MB, wal_retrieve_retry_interval: 500ms}
