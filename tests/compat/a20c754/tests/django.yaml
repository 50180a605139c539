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
  "doc": "A Django application with session login and CSRF protection. --set bug=lost-update plants a bug.",
  "fail-fast": false,
  "load": {
    "attempt-timeout": "1s",
    "clients": 4,
    "max-wait": "5s",
    "op-timeout": "5s",
    "pace": "poisson",
    "rate": 60,
    "retries": 0,
    "sessions": true,
    "time-limit": "10s"
  },
  "name": "django",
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
          "target": "one"
        },
        "for": "1s"
      }
    ]
  },
  "seed": 1,
  "system": {
    "add": {
      "form": {
        "amount": "{{ value }}"
      },
      "post": "/counters/{{ key }}/"
    },
    "before": [
      "{{ settings.python }}",
      "counters.py",
      "setup"
    ],
    "env": {
      "BUG": "{{ settings.bug }}",
      "DB": "{{ node.data }}/db.sqlite3",
      "PASSWORD": "{{ env.PASSWORD|default('changeme') }}",
      "SESSION_SECONDS": "{{ settings.expiry }}"
    },
    "failover": "10s",
    "http": {
      "cookies": true,
      "headers": {
        "X-CSRFToken": "{{ cookies.csrftoken }}"
      }
    },
    "name": "django",
    "ports": [
      "main"
    ],
    "read": {
      "get": "/counters/{{ key }}/",
      "value": "body.total"
    },
    "session": [
      {
        "get": "/login/"
      },
      {
        "form": {
          "password": "{{ env.PASSWORD|default('changeme') }}",
          "username": "user{{ client % 4 }}"
        },
        "post": "/login/"
      }
    ],
    "settings": {
      "bug": "none",
      "expiry": 3600,
      "python": "python3"
    },
    "start": [
      "{{ settings.python }}",
      "counters.py",
      "runserver",
      "--noreload",
      "{{ node.main }}"
    ]
  },
  "workload": {
    "keys": 1,
    "mix": {
      "cas": 3,
      "read": 4,
      "write": 3
    },
    "name": "counter",
    "ops-per-key": 150,
    "read-mode": "default"
  }
}
