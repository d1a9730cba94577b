-- +goose Up

-- This migration only creates tables, so it does not block running services.

-- What the process with the heartbeat id reports besides that heartbeat. forwards is true if it runs
-- an outbox forwarder, and standalone if it does so without a router. timeouts is a JSON array of the
-- consumers whose deliveries keep timing out before their handler.
CREATE TABLE IF NOT EXISTS inbox_schema_reports (
    id         text    NOT NULL,
    forwards   boolean NOT NULL,
    standalone boolean NOT NULL,
    timeouts   text    NOT NULL,
    PRIMARY KEY (id)
);

-- The last publish error of the outbox row seq that did not count as a rejection, and the number of
-- the attempt that failed.
CREATE TABLE IF NOT EXISTS outbox_messages_errors (
    seq             bigint      PRIMARY KEY,
    attempt         integer     NOT NULL,
    last_error      text        NOT NULL,
    first_failed_at timestamptz NOT NULL,
    last_failed_at  timestamptz NOT NULL
);

-- How often the lease of the row seq of inbox_stored has expired before its delivery finished.
CREATE TABLE IF NOT EXISTS inbox_stored_expiries (
    seq              bigint      PRIMARY KEY,
    leases           integer     NOT NULL,
    first_expired_at timestamptz NOT NULL,
    last_expired_at  timestamptz NOT NULL
);

-- +goose Down
DROP TABLE IF EXISTS inbox_stored_expiries;
DROP TABLE IF EXISTS outbox_messages_errors;
DROP TABLE IF EXISTS inbox_schema_reports;
