workload: {name: predicate}
load: {all-fail-over: true}
nemesis: none
system:
  name: mine
  at: [127.0.0.1:1]
  sql: {dialect: postgres, schema: shop, engine: heap, options: -c work_mem=8MB, channel-binding: true}
  settings: {tls: true}
