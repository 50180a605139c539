# Five services. BUG=duplicates makes the worker store an order again when it repeats its work.
x-app: &app
  image: ${NAME}
  volumes: ["./orders.py:/orders.py:ro"]
  environment: {BUG: "${BUG:-none}"}
  restart: always

services:
  db:
    image: ${NAME}
    user: postgres
    command: [sh, /jobs/postgres.sh, /tmp/pg, "0.0.0.0:5432"]
    stop_signal: SIGINT
    expose: ["5432"]
    volumes: [/tmp]
  broker:
    image: ${NAME}
    command: [redis-server, --protected-mode, "no", --dir, /tmp, --appendonly, "yes", --appendfsync, always]
    expose: ["6379"]
    volumes: [/tmp]
  ledger:
    <<: *app
    command: [python3, /orders.py, ledger]
    expose: ["8000"]
    depends_on: [db]
  worker:
    <<: *app
    command: [python3, /orders.py, worker]
    depends_on: [broker, ledger]
  api:
    <<: *app
    command: [python3, /orders.py, api]
    ports: ["127.0.0.1::8000"]
    depends_on: [broker, ledger]
