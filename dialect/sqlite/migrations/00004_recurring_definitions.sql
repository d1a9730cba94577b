-- +goose Up

-- This migration only creates a table, so it does not block running services.

-- The definition with which each service last ran a recurring message. name is that of the progress
-- in outbox_messages_schedules, and schedule is the same name without the service. If the expression
-- has replaced another, only its ticks after since are sent.
-- since is in microseconds since the Unix epoch.
CREATE TABLE IF NOT EXISTS outbox_messages_recurring (
    schedule     TEXT NOT NULL,
    name         TEXT NOT NULL,
    cron         TEXT NOT NULL,
    zone_hash    TEXT NOT NULL,
    topic_hash   TEXT NOT NULL,
    payload_hash TEXT NOT NULL,
    since        INTEGER,
    PRIMARY KEY (schedule, name)
);

-- +goose Down
DROP TABLE IF EXISTS outbox_messages_recurring;
