services:
  db:
    image: &image ${SEATS_IMAGE:-tribunal-seats}
    build: .
    user: postgres
    command: [/seats/postgres.sh, /tmp/pg, "0.0.0.0:5432"]
    expose: ["5432"]
    volumes: [/tmp]    # crash recovery syncs every file, which is slow on an overlay file system
  app:
    image: *image
    command: [python3, /seats/app.py, serve, "0.0.0.0:8080"]
    environment: {DB: "db:5432"}
    expose: ["8080"]
    depends_on: [db]
