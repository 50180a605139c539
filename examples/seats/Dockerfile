FROM debian:bookworm-slim
RUN apt-get update \
 && apt-get install -y --no-install-recommends postgresql python3 python3-psycopg \
 && rm -rf /var/lib/apt/lists/*
COPY app.py postgres.sh /seats/
