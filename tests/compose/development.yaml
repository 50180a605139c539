# Every service has the image of the server, and with it the server's port and healthcheck.
x-app: &app
  image: ${COMPOSE_PROJECT_NAME}-app

services:
  store:
    <<: *app
    command: [python3, /service.py, store]
    environment: {START: 8, ONLY_HOST: "localhost:${PORT}", XDEBUG_MODE: "off"}
    extra_hosts: ["host.docker.internal:host-gateway"]
    ports: ["5678:5678", "${PORT}:8000"]
    depends_on:
      css: {condition: service_started}
      mail: {condition: service_started, required: false}
  # It exits until the store is there.
  worker:
    <<: *app
    command: [python3, /service.py, worker, exit]
    restart: on-failure
  css:
    <<: *app
    command: [python3, -c, "import time; time.sleep(600)"]
    pull_policy: always
  search:
    <<: *app
    command: [python3, -c, "import time; time.sleep(600)", worker]
    expose: ["5678"]
    healthcheck: {test: [CMD, python3, -c, pass]}
  npm:
    <<: *app
    entrypoint: [python3, --version]
  mail:
    <<: *app
    profiles: [mail]
