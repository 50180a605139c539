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
    "nodes": 3,
    "on": "process",
    "proxy-peers": true
  },
  "doc": "",
  "fail-fast": false,
  "load": {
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
  "name": "io-errors",
  "nemesis": {
    "doc": "",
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
    "steps": [
      {
        "at": "1s",
        "do": {
          "fault": "short-write",
          "target": "n1",
          "when": {
            "call": "write",
            "file": "wal",
            "hold": "50ms"
          }
        },
        "for": "1s"
      },
      {
        "at": "3s",
        "do": {
          "fault": "partition",
          "shape": "isolate-one",
          "target": "n2"
        },
        "for": "1s"
      }
    ]
  },
  "seed": 1,
  "system": {
    "election": "150ms..400ms",
    "fsync": "group",
    "heartbeat": "50ms",
    "interface": "grpc",
    "keep": 10000,
    "lease": "600ms",
    "name": "paxos-kv",
    "protocol": "multi-paxos",
    "snapshot-every": 100000
  },
  "workload": {
    "keys": 5,
    "mix": {
      "cas": 3,
      "read": 4,
      "write": 3
    },
    "name": "register",
    "ops-per-key": 150,
    "read-mode": "default"
  }
}
