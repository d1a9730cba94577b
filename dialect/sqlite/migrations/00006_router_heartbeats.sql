-- +goose Up

-- This migration only creates a table, so it does not block running services.

-- The last heartbeat of each router. consumers is a JSON array of names. purge_lag is in microseconds.
-- seen_at is in microseconds since the Unix epoch.
CREATE TABLE IF NOT EXISTS inbox_schema_routers (
    id        TEXT    NOT NULL,
    name      TEXT    NOT NULL,
    host      TEXT    NOT NULL,
    version   TEXT    NOT NULL,
    consumers TEXT    NOT NULL,
    purge_lag INTEGER NOT NULL,
    seen_at   INTEGER NOT NULL,
    PRIMARY KEY (id)
);

-- +goose Down
DROP TABLE IF EXISTS inbox_schema_routers;
