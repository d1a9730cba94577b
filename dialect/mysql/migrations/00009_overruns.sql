-- +goose Up

-- This migration only creates a table, so it does not block running services.

-- A delivery of the row seq of inbox_stored that is still running after HandleTimeout. Its process
-- updates seen_at until the delivery ends, and then deletes the row.
-- Times are in microseconds since the Unix epoch.
CREATE TABLE IF NOT EXISTS inbox_stored_overruns (
    id         VARBINARY(32)   NOT NULL,
    consumer   VARBINARY(1024) NOT NULL,
    seq        BIGINT          NOT NULL,
    started_at BIGINT          NOT NULL,
    seen_at    BIGINT          NOT NULL,
    PRIMARY KEY (id)
) ENGINE=InnoDB;

-- +goose Down
DROP TABLE IF EXISTS inbox_stored_overruns;
