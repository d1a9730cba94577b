-- This migration is compatible. The PostgreSQL file describes the table and the columns.

-- +goose Up

-- Times are in microseconds since the Unix epoch.
CREATE TABLE IF NOT EXISTS inbox_schema_consumers (
    consumer    TEXT    NOT NULL,
    topic       TEXT    NOT NULL,
    program     TEXT    NOT NULL,
    router_name TEXT    NOT NULL,
    at_start    INTEGER NOT NULL,
    retention   INTEGER NOT NULL,
    seen_at     INTEGER NOT NULL,
    PRIMARY KEY (consumer, topic, program)
);

ALTER TABLE inbox_failures ADD must_run INTEGER NOT NULL DEFAULT 1;
ALTER TABLE inbox_messages ADD digest INTEGER;
ALTER TABLE inbox_stored ADD digest INTEGER;
ALTER TABLE inbox_stored ADD must_run INTEGER NOT NULL DEFAULT 0;
ALTER TABLE outbox_messages_recurring ADD metadata_hash TEXT;
ALTER TABLE outbox_messages_recurring ADD new_service INTEGER NOT NULL DEFAULT 0;
ALTER TABLE outbox_messages_recurring ADD program TEXT NOT NULL DEFAULT '';

UPDATE inbox_stored SET must_run = 1 WHERE last_error IS NOT NULL AND state IN ('accepted', 'leased', 'dead');

-- +goose Down
ALTER TABLE outbox_messages_recurring DROP program;
ALTER TABLE outbox_messages_recurring DROP new_service;
ALTER TABLE outbox_messages_recurring DROP metadata_hash;
ALTER TABLE inbox_stored DROP must_run;
ALTER TABLE inbox_stored DROP digest;
ALTER TABLE inbox_messages DROP digest;
ALTER TABLE inbox_failures DROP must_run;
DROP TABLE IF EXISTS inbox_schema_consumers;
