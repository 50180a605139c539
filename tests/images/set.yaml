# Only the final reads can show a loss, and a recording has none.
workload: {name: set, mix: {read: 0}}
load: {clients: 2, rate: 50}
bounds: {final-reads: 3s}
system:
  name: sets
  embedded: [/usr/bin/python3, -S, set_store.py]
  operations: [add, read]
