# A development stack with every kind of mount and network. `.env` has the variables.
services:
  front:
    build: .
    image: ${NAME}-app
    command: [python3, /service.py, front, "${NAME}-store"]
    ports: ["127.0.0.1:${PORT}:8000"]
    networks: [default, outside, named]
    depends_on: [store, db]
  store:
    image: ${NAME}
    container_name: ${NAME}-store
    command: [python3, /app/service.py, store]
    environment: {DIRECTORIES: /data /app /linked /file /plain /named /external /bound /anonymous /memory}
    expose: ["8000"]
    networks: [default, outside, named]
    tmpfs: [/memory]
    volumes:
      - .:/app
      - {type: bind, source: ./data, target: /data}
      - ./link:/linked
      - ./single:/file/items
      - ./Dockerfile:/read-only:ro
      - plain:/plain
      - named:/named
      - external:/external
      - bound:/bound
      - /anonymous
  db:
    image: ${NAME}
    user: postgres
    command: [sh, /seats/postgres.sh, /pg/cluster, "0.0.0.0:5432"]
    expose: ["5432"]
    volumes: ["./pg:/pg"]

volumes:
  plain: {}
  named: {name: "${NAME}-named"}
  external: {name: "${NAME}", external: true}
  bound: {driver_opts: {type: none, o: bind, device: "${HERE}/bound"}}

networks:
  outside: {name: "${NAME}", external: true}
  named: {name: "${NAME}-named", ipam: {config: [{subnet: 10.219.73.0/24}]}}
