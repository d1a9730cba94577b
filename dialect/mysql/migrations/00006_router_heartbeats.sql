-- +goose Up

-- This migration only creates a table, so it does not block running services.

-- The last heartbeat of each router. consumers is a JSON array of names. purge_lag is in microseconds.
-- seen_at is in microseconds since the Unix epoch.
CREATE TABLE IF NOT EXISTS inbox_schema_routers (
    id        VARBINARY(32) NOT NULL,
    name      TEXT          NOT NULL,
    host      TEXT          NOT NULL,
    version   TEXT          NOT NULL,
    consumers MEDIUMTEXT    NOT NULL,
    purge_lag BIGINT        NOT NULL,
    seen_at   BIGINT        NOT NULL,
    PRIMARY KEY (id)
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- +goose Down
DROP TABLE IF EXISTS inbox_schema_routers;
