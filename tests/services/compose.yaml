# The servers of the tests as containers. The ports are chosen by the program that starts them.
services:
  postgres:
    image: postgres:15
    command: ["-c", "max_connections=500"]
    environment:
      POSTGRES_HOST_AUTH_METHOD: trust # reachable from this machine only
    ports:
      - "127.0.0.1:${POSTGRES_PORT:-0}:5432"
  rabbitmq:
    image: rabbitmq:${RABBITMQ_VERSION:-3.13}
    hostname: rabbitmq # part of the node's name: its data is found again after a restart
    ports:
      - "127.0.0.1:${RABBITMQ_PORT:-0}:5672"
  pgbouncer:
    image: edoburu/pgbouncer:v1.23.1-p3
    entrypoint: ["pgbouncer", "/config"]
    network_mode: host # it stands before whatever Postgres the tests use
    volumes:
      - "${CONFIG:-/dev/null}:/config:ro"
  redis:
    image: redis:7
    command: ["--appendonly", "yes", "--save", ""]
    ports:
      - "127.0.0.1:${REDIS_PORT:-0}:6379"
  mariadb:
    image: ${MYSQL_IMAGE:-mariadb:10.11}
    command: ["--max-connections=500"]
    environment: # each image reads its own
      MARIADB_ALLOW_EMPTY_ROOT_PASSWORD: "1" # reachable from this machine only
      MYSQL_ALLOW_EMPTY_PASSWORD: "1"
    ports:
      - "127.0.0.1:${MARIADB_PORT:-0}:3306"
