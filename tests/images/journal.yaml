workload: {name: register, mix: {cas: 0}}
load: {clients: 2, rate: 100}
system:
  name: journal
  embedded: [/usr/bin/python3, -S, journal.py]
  operations: [read, write]
  settings: {mode: correct}
