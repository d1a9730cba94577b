-- +goose Up

-- This migration only creates a table, so it does not block running services.

-- The definition with which each service last ran a recurring message. name is that of the progress
-- in outbox_messages_schedules, and schedule is the same name without the service. If the expression
-- has replaced another, only its ticks after since are sent.
CREATE TABLE IF NOT EXISTS outbox_messages_recurring (
    schedule     text COLLATE "C" NOT NULL,
    name         text COLLATE "C" NOT NULL,
    cron         text             NOT NULL,
    zone_hash    text             NOT NULL,
    topic_hash   text             NOT NULL,
    payload_hash text             NOT NULL,
    since        timestamptz,
    PRIMARY KEY (schedule, name)
);

-- +goose Down
DROP TABLE IF EXISTS outbox_messages_recurring;
