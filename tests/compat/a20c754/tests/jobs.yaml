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
    "nodes": 6,
    "on": "process"
  },
  "doc": "Every accepted order is charged exactly once. --set bug=early-ack, dual-write or blind-retry.",
  "fail-fast": false,
  "load": {
    "attempt-timeout": "1s",
    "clients": 4,
    "max-wait": "5s",
    "op-timeout": "2s",
    "pace": "poisson",
    "rate": 20,
    "retries": 0,
    "sessions": true,
    "time-limit": "30s"
  },
  "name": "jobs",
  "nemesis": {
    "doc": "Lose requests and replies between services, and kill their senders, at one message point after another.",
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
    "repeat-every": "5s",
    "start-after": "0s",
    "steps": [
      {
        "at": "1s",
        "do": {
          "fault": "drop-reply",
          "when": "message-point"
        },
        "for": "100ms"
      },
      {
        "at": "1.5s",
        "do": {
          "fault": "drop-request",
          "when": "message-point"
        },
        "for": "100ms"
      },
      {
        "at": "2s",
        "do": {
          "fault": "drop-reply",
          "when": "message-point"
        },
        "for": "100ms"
      },
      {
        "at": "2.5s",
        "do": {
          "fault": "drop-request",
          "when": "message-point"
        },
        "for": "100ms"
      },
      {
        "at": "3s",
        "do": {
          "fault": "kill",
          "target": "one",
          "when": "message-point"
        },
        "for": "100ms"
      }
    ]
  },
  "seed": 1,
  "system": {
    "add": {
      "json": {
        "item": "{{ value }}"
      },
      "ok": "status == 202",
      "post": "/customers/{{ key }}/orders"
    },
    "claims": "eventual",
    "env": {
      "BROKER": "{{ roles.broker[0].main }}",
      "BUG": "{{ settings.bug }}",
      "DB": "{{ roles.db[0].main }}",
      "PAYMENTS": "{{ roles.payments[0].main }}"
    },
    "failover": "10s",
    "init": [
      "python3",
      "shop.py",
      "migrate"
    ],
    "name": "jobs",
    "ports": [
      "main"
    ],
    "read": {
      "get": "/customers/{{ key }}/charges",
      "value": "body.items"
    },
    "roles": {
      "api": {
        "clients": true,
        "start": [
          "python3",
          "shop.py",
          "api",
          "{{ node.main }}"
        ]
      },
      "broker": {
        "start": [
          "redis-server",
          "--bind",
          "{{ node.main|host }}",
          "--port",
          "{{ node.main|port }}",
          "--dir",
          "{{ node.data }}"
        ]
      },
      "db": {
        "start": [
          "sh",
          "postgres.sh",
          "{{ node.data }}/pg",
          "{{ node.main }}"
        ],
        "user": "postgres"
      },
      "payments": {
        "env": {
          "LEDGER": "{{ node.data }}/ledger"
        },
        "start": [
          "python3",
          "shop.py",
          "payments",
          "{{ node.main }}"
        ]
      },
      "relay": {
        "ports": [],
        "start": [
          "python3",
          "shop.py",
          "relay"
        ]
      },
      "worker": {
        "ports": [],
        "ready": {
          "log": "ready\\."
        },
        "start": [
          "python3",
          "-m",
          "celery",
          "-A",
          "shop.celery",
          "worker",
          "-c",
          "2",
          "-l",
          "info",
          "--without-gossip",
          "--without-mingle",
          "--without-heartbeat"
        ]
      }
    },
    "settings": {
      "bug": "none"
    },
    "settled": {
      "get": "/backlog",
      "ok": "body.pending == 0"
    }
  },
  "workload": {
    "keys": 5,
    "mix": {
      "cas": 3,
      "read": 4,
      "write": 3
    },
    "name": "set",
    "ops-per-key": 150,
    "read-mode": "default"
  }
}
