# Build the image first: docker build -t tribunal-jobs .
x-shop: &shop
  image: &image ${JOBS_IMAGE:-tribunal-jobs}
  working_dir: /jobs
  environment: {BUG: "${BUG:-none}", DB: "db:5432", BROKER: "broker:6379", PAYMENTS: "payments:8081", LEDGER: /tmp/ledger}

services:
  db:
    image: *image
    user: postgres
    command: [sh, /jobs/postgres.sh, /tmp/pg, "0.0.0.0:5432"]
    expose: ["5432"]
    volumes: [/tmp]    # crash recovery syncs every file, which is slow on an overlay file system
  broker:
    image: *image
    command: [redis-server, --protected-mode, "no", --dir, /tmp]
    expose: ["6379"]
  migrate:
    <<: *shop
    command: [python3, shop.py, migrate]
    depends_on: [db]
  payments:
    <<: *shop
    command: [python3, shop.py, payments, "0.0.0.0:8081"]
    expose: ["8081"]
  relay:
    <<: *shop
    command: [python3, shop.py, relay]
    depends_on: [db, broker]
  worker:
    <<: *shop
    command: [python3, -m, celery, -A, shop.celery, worker, -c, "2", -l, info, --without-gossip, --without-mingle, --without-heartbeat]
    depends_on: [db, broker, payments]
  api:
    <<: *shop
    command: [python3, shop.py, api, "0.0.0.0:8080"]
    ports: ["127.0.0.1::8080"]
    depends_on: [db, broker, payments]
