# InnoDB's repeatable read allows lost updates and read skew, unless `snapshot` is ON.
workload: append
cluster: {nodes: 1}
load: {clients: 5, rate: 200, time-limit: 10s, op-timeout: 10s}
nemesis: none
bounds: {set-up: 90s}
system:
  name: mariadb
  user: mysql
  settings: {isolation: repeatable read, snapshot: "OFF"}
  claims: repeatable-read
  before: [mariadb-install-db, --no-defaults, "--datadir={{ node.data }}/db", --skip-test-db]
  start: [mariadbd, --no-defaults, "--datadir={{ node.data }}/db", --socket=socket, --skip-grant-tables,
    "--bind-address={{ node.main|host }}", "--port={{ node.main|port }}",
    "--innodb-snapshot-isolation={{ settings.snapshot }}"]
  version: [mariadbd, --version]
  client: [python3, mariadb_client.py]
  operations: [txn]
  init: client
  ready: client
