{
  "bounds": {
    "check": "2m",
    "check-memory-mb": 4096,
    "final-reads": "30s",
    "heal": "30s",
    "set-up": "30s",
    "stand-still": "10s",
    "store-mb": 16384
  },
  "cluster": {
    "nodes": 1,
    "on": "process"
  },
  "doc": "",
  "fail-fast": false,
  "load": {
    "attempt-timeout": "1s",
    "clients": 4,
    "max-wait": "5s",
    "op-timeout": "1s",
    "pace": "poisson",
    "rate": 100,
    "retries": 0,
    "sessions": true,
    "time-limit": "8s"
  },
  "name": "sqlite",
  "nemesis": {
    "doc": "",
    "lanes": [],
    "links": {
      "bytes-per-second": 0,
      "corrupt": 0,
      "delay": "0s",
      "duplicate": 0,
      "jitter": "0s",
      "loss": 0,
      "reorder": 0,
      "reset-probability": 0
    },
    "one-at-a-time": false,
    "repeat-every": "0s",
    "start-after": "0s",
    "steps": [
      {
        "at": "3s",
        "do": {
          "fault": "kill",
          "target": "n1"
        },
        "for": "500ms"
      }
    ]
  },
  "seed": 1,
  "system": {
    "embedded": [
      "python3",
      "sqlite_store.py"
    ],
    "failover": "10s",
    "name": "sqlite",
    "operations": [
      "txn"
    ],
    "ports": [
      "main"
    ],
    "settings": {
      "checkpoint": 20,
      "journal": "wal",
      "synchronous": "full"
    },
    "version": [
      "python3",
      "-c",
      "import sqlite3; print(sqlite3.sqlite_version)"
    ]
  },
  "workload": {
    "keys": 5,
    "mix": {
      "cas": 3,
      "read": 4,
      "write": 3
    },
    "name": "append",
    "ops-per-key": 150,
    "read-mode": "default"
  }
}
