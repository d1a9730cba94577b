-- +goose Up

-- Times are microseconds since the Unix epoch. Each statement commits separately, and is safe to
-- run again after an interruption.
--
-- This migration only creates tables, so it does not block running services.
--
-- Three tables serve both the inbox and the outbox. In them, name is a consumer if box is 'inbox',
-- and a topic if box is 'outbox'.

-- The paused consumers and outbox topics.
CREATE TABLE IF NOT EXISTS inbox_schema_pauses (
    box       VARBINARY(6)   NOT NULL,
    name      VARBINARY(255) NOT NULL,
    paused_at BIGINT         NOT NULL,
    paused_by TEXT           NOT NULL,
    reason    TEXT           NOT NULL,
    PRIMARY KEY (box, name)
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- Message counts per minute and per hour. minutes is the length of the period that starts at
-- minute_at: 1 or 60. The outbox is counted as a whole, with an empty name.
CREATE TABLE IF NOT EXISTS inbox_schema_activity (
    box       VARBINARY(6)   NOT NULL,
    name      VARBINARY(255) NOT NULL,
    minutes   INT            NOT NULL,
    minute_at BIGINT         NOT NULL,
    processed BIGINT         NOT NULL,
    failed    BIGINT         NOT NULL,
    dead      BIGINT         NOT NULL,
    active_at BIGINT         NOT NULL,
    PRIMARY KEY (box, minutes, minute_at, name)
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- The errors of each message's last attempts.
CREATE TABLE IF NOT EXISTS inbox_schema_attempts (
    box        VARBINARY(6)   NOT NULL,
    name       VARBINARY(255) NOT NULL,
    message_id VARBINARY(255) NOT NULL,
    failed_at  BIGINT         NOT NULL,
    attempt    INT            NOT NULL,
    tenant_id  VARBINARY(255) NOT NULL,
    error_text TEXT           NOT NULL,
    PRIMARY KEY (box, name, message_id, failed_at),
    KEY inbox_schema_attempts_age (failed_at)
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- The rows of inbox_stored and outbox_messages that were canceled or erased. Such a row has the
-- state 'processed' or 'forwarded', so that no release delivers it. A foreign key would lock the
-- message tables during the migration, so the purge deletes the marks of deleted rows.
CREATE TABLE IF NOT EXISTS inbox_stored_marks (
    seq         BIGINT PRIMARY KEY,
    canceled_at BIGINT,
    erased_at   BIGINT
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

CREATE TABLE IF NOT EXISTS outbox_messages_marks (
    seq         BIGINT PRIMARY KEY,
    canceled_at BIGINT,
    erased_at   BIGINT
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- The progress of each recurring message. Its ticks up to done_until have been sent or skipped.
CREATE TABLE IF NOT EXISTS outbox_messages_schedules (
    name       VARBINARY(255) PRIMARY KEY,
    done_until BIGINT         NOT NULL
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- +goose Down
DROP TABLE IF EXISTS outbox_messages_schedules;
DROP TABLE IF EXISTS outbox_messages_marks;
DROP TABLE IF EXISTS inbox_stored_marks;
DROP TABLE IF EXISTS inbox_schema_attempts;
DROP TABLE IF EXISTS inbox_schema_activity;
DROP TABLE IF EXISTS inbox_schema_pauses;
