name: mariadb-snapshot-phantom
doc: With innodb_snapshot_isolation, a write through an index misses rows of its snapshot
system:
  name: mysql
  settings: {isolation: repeatable read, flags: --innodb-snapshot-isolation=ON}
  claims: snapshot-isolation
cluster: {nodes: 1}
workload: {name: predicate, keys: 1}
load: {rate: 300, time-limit: 20s}
nemesis: none
