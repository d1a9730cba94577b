-- +goose Up

-- This migration only creates tables, so it does not block running services.

-- What the process with the heartbeat id reports besides that heartbeat. forwards is true if it runs
-- an outbox forwarder, and standalone if it does so without a router. timeouts is a JSON array of the
-- consumers whose deliveries keep timing out before their handler.
CREATE TABLE IF NOT EXISTS inbox_schema_reports (
    id         VARBINARY(32) NOT NULL,
    forwards   BOOLEAN       NOT NULL,
    standalone BOOLEAN       NOT NULL,
    timeouts   MEDIUMTEXT    NOT NULL,
    PRIMARY KEY (id)
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- The last publish error of the outbox row seq that did not count as a rejection, and the number of
-- the attempt that failed. Times are in microseconds since the Unix epoch.
CREATE TABLE IF NOT EXISTS outbox_messages_errors (
    seq             BIGINT PRIMARY KEY,
    attempt         INT    NOT NULL,
    last_error      TEXT   NOT NULL,
    first_failed_at BIGINT NOT NULL,
    last_failed_at  BIGINT NOT NULL
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- How often the lease of the row seq of inbox_stored has expired before its delivery finished.
-- Times are in microseconds since the Unix epoch.
CREATE TABLE IF NOT EXISTS inbox_stored_expiries (
    seq              BIGINT PRIMARY KEY,
    leases           INT    NOT NULL,
    first_expired_at BIGINT NOT NULL,
    last_expired_at  BIGINT NOT NULL
) ENGINE=InnoDB;

-- +goose Down
DROP TABLE IF EXISTS inbox_stored_expiries;
DROP TABLE IF EXISTS outbox_messages_errors;
DROP TABLE IF EXISTS inbox_schema_reports;
