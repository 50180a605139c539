x-service: &service
  image: ${JOBS_IMAGE}
  user: "1234"
  read_only: true
  cap_drop: [ALL]
  # Without a shell.
  volumes: ["./observer.py:/observer.py:ro", "/dev/null:/usr/bin/sh:ro"]

services:
  back:
    <<: *service
    command: [python3, /observer.py, back]
    hostname: own-name
    expose: ["8000"]
    networks: {default: {}, inner: {aliases: [alias]}}
    healthcheck: {test: [CMD, python3, -c, "import socket; socket.create_connection(('back', 8000))"], interval: 2s, retries: 60}
  front:
    <<: *service
    command: [python3, /observer.py, front]
    environment: {TEXT: "a$$b: 'no' é", NUMBER: "12e3"}
    links: ["back:linked"]
    networks: [inner]
    depends_on: {back: {condition: service_healthy}}

networks:
  inner: {internal: true}
