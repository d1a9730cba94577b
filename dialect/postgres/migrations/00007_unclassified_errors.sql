-- +goose Up

-- This migration only creates a table, so it does not block running services.

-- How many rejections of the outbox row seq were unclassified errors.
CREATE TABLE IF NOT EXISTS outbox_messages_unclassified (
    seq      bigint  PRIMARY KEY,
    failures integer NOT NULL
);

-- +goose Down
DROP TABLE IF EXISTS outbox_messages_unclassified;
