name: galera-savepoint
doc: Without a binary log, Galera replicates writes that were rolled back to a savepoint
system:
  name: galera
  sql: {dialect: mysql, forms: [savepoint]}
  claims: strong-snapshot-isolation
  settings: {isolation: repeatable read, binlog: false}
  failover: 2s
  user: mysql
  ports: [group, ist, sst, sql]
  before: [mariadb-install-db, --no-defaults, "--datadir={{ node.data }}/db", "--tmpdir={{ node.data }}", --skip-test-db,
    --auth-root-authentication-method=normal, --innodb-log-file-size=16M]
  start: [/usr/sbin/mariadbd, --no-defaults, "--datadir={{ node.data }}/db", --socket=socket, --innodb-log-file-size=16M,
    "--bind-address={{ node.sql|host }}", "--port={{ node.sql|port }}", --binlog-format=ROW, --innodb-snapshot-isolation=ON,
    --wsrep-on=ON, --wsrep-provider=/usr/lib/galera/libgalera_smm.so, --wsrep-sync-wait=1,
    "{{ '--log-bin=binlog' if settings.binlog else '--skip-log-bin' }}",
    "--wsrep-node-address={{ node.group }}", "--wsrep-sst-receive-address={{ node.sst }}",
    "--wsrep-provider-options=gcache.size=16M;gmcast.listen_addr=tcp://{{ node.group }};ist.recv_addr={{ node.ist }}",
    "--wsrep-cluster-address=gcomm://{{ nodes|map(attribute='group')|join(',') if node.id > 1 }}"]
  version: [/usr/sbin/mariadbd, --version]
cluster: {nodes: 3}
# Only the first write of a connection is affected, and only an insert has lasting effects.
workload: {name: append, ops-per-key: 6}
load: {clients: 200, rate: 100, time-limit: 8s, op-timeout: 5s}
bounds: {set-up: 90s, heal: 5s}
nemesis: none
# A node may be voted out before any client has seen the divergence.
logs: {patterns: ["WSREP: Inconsistency detected", "WSREP: Vote .* is inconsistent with group"]}
