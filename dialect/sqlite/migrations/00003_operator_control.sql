-- +goose Up

-- Times are microseconds since the Unix epoch.
--
-- This migration only creates tables, so it does not block running services.
--
-- Three tables serve both the inbox and the outbox. In them, name is a consumer if box is 'inbox',
-- and a topic if box is 'outbox'.

-- The paused consumers and outbox topics.
CREATE TABLE IF NOT EXISTS inbox_schema_pauses (
    box       TEXT    NOT NULL,
    name      TEXT    NOT NULL,
    paused_at INTEGER NOT NULL,
    paused_by TEXT    NOT NULL,
    reason    TEXT    NOT NULL,
    PRIMARY KEY (box, name)
);

-- Message counts per minute and per hour. minutes is the length of the period that starts at
-- minute_at: 1 or 60. The outbox is counted as a whole, with an empty name.
CREATE TABLE IF NOT EXISTS inbox_schema_activity (
    box       TEXT    NOT NULL,
    name      TEXT    NOT NULL,
    minutes   INTEGER NOT NULL,
    minute_at INTEGER NOT NULL,
    processed INTEGER NOT NULL,
    failed    INTEGER NOT NULL,
    dead      INTEGER NOT NULL,
    active_at INTEGER NOT NULL,
    PRIMARY KEY (box, minutes, minute_at, name)
);

-- The errors of each message's last attempts.
CREATE TABLE IF NOT EXISTS inbox_schema_attempts (
    box        TEXT    NOT NULL,
    name       TEXT    NOT NULL,
    message_id TEXT    NOT NULL,
    failed_at  INTEGER NOT NULL,
    attempt    INTEGER NOT NULL,
    tenant_id  TEXT    NOT NULL,
    error_text TEXT    NOT NULL,
    PRIMARY KEY (box, name, message_id, failed_at)
);

CREATE INDEX IF NOT EXISTS inbox_schema_attempts_age ON inbox_schema_attempts (failed_at);

-- The rows of inbox_stored and outbox_messages that were canceled or erased. Such a row has the
-- state 'processed' or 'forwarded', so that no release delivers it. A foreign key would lock the
-- message tables during the migration, so the purge deletes the marks of deleted rows.
CREATE TABLE IF NOT EXISTS inbox_stored_marks (
    seq         INTEGER PRIMARY KEY,
    canceled_at INTEGER,
    erased_at   INTEGER
);

CREATE TABLE IF NOT EXISTS outbox_messages_marks (
    seq         INTEGER PRIMARY KEY,
    canceled_at INTEGER,
    erased_at   INTEGER
);

-- The progress of each recurring message. Its ticks up to done_until have been sent or skipped.
CREATE TABLE IF NOT EXISTS outbox_messages_schedules (
    name       TEXT    PRIMARY KEY,
    done_until INTEGER NOT NULL
);

-- +goose Down
DROP TABLE IF EXISTS outbox_messages_schedules;
DROP TABLE IF EXISTS outbox_messages_marks;
DROP TABLE IF EXISTS inbox_stored_marks;
DROP TABLE IF EXISTS inbox_schema_attempts;
DROP TABLE IF EXISTS inbox_schema_activity;
DROP TABLE IF EXISTS inbox_schema_pauses;
