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
    "all-fail-over": true,
    "attempt-timeout": "1s",
    "clients": 10,
    "max-wait": "5s",
    "op-timeout": "1s",
    "pace": "poisson",
    "rate": 400.0,
    "retries": 0,
    "sessions": true,
    "time-limit": "30s"
  },
  "name": "predicate",
  "nemesis": {
    "doc": "No faults.",
    "lanes": [],
    "links": {
      "bytes-per-second": 0,
      "corrupt": 0.0,
      "delay": "0s",
      "duplicate": 0.0,
      "jitter": "0s",
      "loss": 0.0,
      "reorder": 0.0,
      "reset-probability": 0.0
    },
    "one-at-a-time": false,
    "repeat-every": "0s",
    "start-after": "0s",
    "steps": []
  },
  "seed": 1,
  "system": {
    "at": [
      "127.0.0.1:1"
    ],
    "failover": "10s",
    "name": "mine",
    "ports": [
      "main"
    ],
    "settings": {
      "isolation": "serializable",
      "reads": "primary",
      "tls": true
    },
    "sql": {
      "channel-binding": true,
      "dialect": "postgres",
      "engine": "heap",
      "options": "-c work_mem=8MB",
      "schema": "shop"
    }
  },
  "workload": {
    "keys": 5,
    "mix": {
      "cas": 3,
      "read": 4,
      "write": 3
    },
    "name": "predicate",
    "ops-per-key": 12,
    "read-mode": "default"
  }
}
