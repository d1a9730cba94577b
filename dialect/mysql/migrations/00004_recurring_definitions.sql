-- +goose Up

-- This migration only creates a table, so it does not block running services.

-- The definition with which each service last ran a recurring message. name is that of the progress
-- in outbox_messages_schedules, and schedule is the same name without the service. If the expression
-- has replaced another, only its ticks after since are sent.
-- since is in microseconds since the Unix epoch.
CREATE TABLE IF NOT EXISTS outbox_messages_recurring (
    schedule     VARBINARY(255) NOT NULL,
    name         VARBINARY(255) NOT NULL,
    cron         TEXT           NOT NULL,
    zone_hash    VARBINARY(32)  NOT NULL,
    topic_hash   VARBINARY(32)  NOT NULL,
    payload_hash VARBINARY(32)  NOT NULL,
    since        BIGINT,
    PRIMARY KEY (schedule, name)
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- +goose Down
DROP TABLE IF EXISTS outbox_messages_recurring;
