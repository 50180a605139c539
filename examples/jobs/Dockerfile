FROM debian:bookworm-slim
RUN apt-get update \
 && apt-get install -y --no-install-recommends postgresql redis-server python3-celery python3-flask python3-psycopg python3-redis \
 && rm -rf /var/lib/apt/lists/*
COPY shop.py postgres.sh /jobs/
