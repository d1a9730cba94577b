-- +goose Up

-- This migration only creates a table, so it does not block running services.

-- The last heartbeat of each router. consumers is a JSON array of names. purge_lag is in microseconds.
CREATE TABLE IF NOT EXISTS inbox_schema_routers (
    id        text        NOT NULL,
    name      text        NOT NULL,
    host      text        NOT NULL,
    version   text        NOT NULL,
    consumers text        NOT NULL,
    purge_lag bigint      NOT NULL,
    seen_at   timestamptz NOT NULL,
    PRIMARY KEY (id)
);

-- +goose Down
DROP TABLE IF EXISTS inbox_schema_routers;
