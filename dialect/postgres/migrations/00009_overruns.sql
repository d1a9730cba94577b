-- +goose Up

-- This migration only creates a table, so it does not block running services.

-- A delivery of the row seq of inbox_stored that is still running after HandleTimeout. Its process
-- updates seen_at until the delivery ends, and then deletes the row.
CREATE TABLE IF NOT EXISTS inbox_stored_overruns (
    id         text        NOT NULL,
    consumer   text        NOT NULL,
    seq        bigint      NOT NULL,
    started_at timestamptz NOT NULL,
    seen_at    timestamptz NOT NULL,
    PRIMARY KEY (id)
);

-- +goose Down
DROP TABLE IF EXISTS inbox_stored_overruns;
