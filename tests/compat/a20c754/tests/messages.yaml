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
    "nodes": 2,
    "on": "process"
  },
  "doc": "",
  "fail-fast": false,
  "load": {
    "attempt-timeout": "1s",
    "clients": 10,
    "max-wait": "5s",
    "op-timeout": "1s",
    "pace": "poisson",
    "rate": 400,
    "retries": 0,
    "sessions": true,
    "time-limit": "30s"
  },
  "name": "messages",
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
        "at": "2s",
        "do": {
          "fault": "drop-reply",
          "when": {
            "request": "POST /charges"
          }
        },
        "for": "100ms"
      },
      {
        "at": "4s",
        "do": {
          "fault": "kill",
          "target": "one",
          "when": {
            "after": "INSERT INTO orders",
            "reply": "COMMIT"
          }
        },
        "for": "100ms"
      }
    ]
  },
  "seed": 1,
  "system": {
    "failover": "10s",
    "file-system": "ordered",
    "name": "front",
    "ports": [
      "main"
    ],
    "read": {
      "get": "/{{ key }}",
      "value": "body.value"
    },
    "roles": {
      "back": {
        "start": [
          "back",
          "{{ node.main }}"
        ]
      },
      "front": {
        "clients": true,
        "start": [
          "front",
          "{{ node.main }}"
        ]
      }
    },
    "write": {
      "put": "/{{ key }}/{{ value }}"
    }
  },
  "workload": {
    "keys": 5,
    "mix": {
      "cas": 0,
      "read": 4,
      "write": 3
    },
    "name": "register",
    "ops-per-key": 150,
    "read-mode": "default"
  }
}
