# Containers for the test servers. The program that starts them chooses the ports.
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
    hostname: rabbitmq # fixes the node name, so that the node finds its data after a restart
    ports:
      - "127.0.0.1:${RABBITMQ_PORT:-0}:5672"
  pgbouncer:
    image: edoburu/pgbouncer:v1.23.1-p3
    entrypoint: ["pgbouncer", "/config"]
    network_mode: host # must reach the tests' Postgres, which may run outside Docker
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
    environment: # the MariaDB and MySQL images read different variables
      MARIADB_ALLOW_EMPTY_ROOT_PASSWORD: "1" # reachable from this machine only
      MYSQL_ALLOW_EMPTY_PASSWORD: "1"
    ports:
      - "127.0.0.1:${MARIADB_PORT:-0}:3306"
  kafka:
    image: apache/kafka:${WATERMILL_INBOX_KAFKA_VERSION:-4.4.0}
    environment: # any KAFKA_ setting replaces the image's whole default configuration
      KAFKA_NODE_ID: "0"
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 0@localhost:9093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      # The broker cannot reach the published port, so it connects to itself through INTERNAL.
      KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
      KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://localhost:9093,INTERNAL://localhost:9094
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://127.0.0.1:${KAFKA_PORT:-9092},INTERNAL://localhost:9094
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,INTERNAL:PLAINTEXT
      KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS: "1"
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: "1"
      KAFKA_TRANSACTION_STATE_LOG_NUM_PARTITIONS: "1"
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: "1"
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: "1"
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: "0"
      KAFKA_HEAP_OPTS: -Xms128m -Xmx512m
    ports:
      - "127.0.0.1:${KAFKA_PORT:-9092}:9092"
