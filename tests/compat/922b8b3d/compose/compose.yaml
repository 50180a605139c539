services:
  web:
    image: python:3-slim
    container_name: shop-web
    command: [python3, -m, http.server, "8000"]
    ports: ["18080:8000"]
    environment: {REDIS_URL: "redis://shop-cache:6379"}
    depends_on: [cache]
  cache:
    image: redis:7
    container_name: shop-cache
    volumes: ["cache:/data"]
volumes:
  cache: {}
