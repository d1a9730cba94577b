-- +goose Up

-- This migration only creates tables, so it does not block running services.
--
-- Three tables serve both the inbox and the outbox. In them, name is a consumer if box is 'inbox',
-- and a topic if box is 'outbox'.

-- The paused consumers and outbox topics.
CREATE TABLE IF NOT EXISTS inbox_schema_pauses (
    box       text        COLLATE "C" NOT NULL,
    name      text        COLLATE "C" NOT NULL,
    paused_at timestamptz NOT NULL,
    paused_by text        NOT NULL,
    reason    text        NOT NULL,
    PRIMARY KEY (box, name)
);

-- Message counts per minute and per hour. minutes is the length of the period that starts at
-- minute_at: 1 or 60. The outbox is counted as a whole, with an empty name.
CREATE TABLE IF NOT EXISTS inbox_schema_activity (
    box       text        COLLATE "C" NOT NULL,
    name      text        COLLATE "C" NOT NULL,
    minutes   integer     NOT NULL,
    minute_at timestamptz NOT NULL,
    processed bigint      NOT NULL,
    failed    bigint      NOT NULL,
    dead      bigint      NOT NULL,
    active_at timestamptz NOT NULL,
    PRIMARY KEY (box, minutes, minute_at, name)
);

-- The errors of each message's last attempts.
CREATE TABLE IF NOT EXISTS inbox_schema_attempts (
    box        text        COLLATE "C" NOT NULL,
    name       text        COLLATE "C" NOT NULL,
    message_id text        COLLATE "C" NOT NULL,
    failed_at  timestamptz NOT NULL,
    attempt    integer     NOT NULL,
    tenant_id  text        COLLATE "C" NOT NULL,
    error_text text        NOT NULL,
    PRIMARY KEY (box, name, message_id, failed_at)
);

CREATE INDEX IF NOT EXISTS inbox_schema_attempts_age ON inbox_schema_attempts (failed_at);

-- The rows of inbox_stored and outbox_messages that were canceled or erased. Such a row has the
-- state 'processed' or 'forwarded', so that no release delivers it. A foreign key would lock the
-- message tables during the migration, so the purge deletes the marks of deleted rows.
CREATE TABLE IF NOT EXISTS inbox_stored_marks (
    seq         bigint PRIMARY KEY,
    canceled_at timestamptz,
    erased_at   timestamptz
);

CREATE TABLE IF NOT EXISTS outbox_messages_marks (
    seq         bigint PRIMARY KEY,
    canceled_at timestamptz,
    erased_at   timestamptz
);

-- The progress of each recurring message. Its ticks up to done_until have been sent or skipped.
CREATE TABLE IF NOT EXISTS outbox_messages_schedules (
    name       text        COLLATE "C" PRIMARY KEY,
    done_until timestamptz NOT NULL
);

-- +goose Down
DROP TABLE IF EXISTS outbox_messages_schedules;
DROP TABLE IF EXISTS outbox_messages_marks;
DROP TABLE IF EXISTS inbox_stored_marks;
DROP TABLE IF EXISTS inbox_schema_attempts;
DROP TABLE IF EXISTS inbox_schema_activity;
DROP TABLE IF EXISTS inbox_schema_pauses;
