workload: append
system:
  name: mine
  sql: {dialect: postgres}
  at: ["127.0.0.1:1"]
  settings: {isolation: read committed}
nemesis: none
