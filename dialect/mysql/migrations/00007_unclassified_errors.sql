-- +goose Up

-- This migration only creates a table, so it does not block running services.

-- How many rejections of the outbox row seq were unclassified errors.
CREATE TABLE IF NOT EXISTS outbox_messages_unclassified (
    seq      BIGINT PRIMARY KEY,
    failures INT    NOT NULL
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- +goose Down
DROP TABLE IF EXISTS outbox_messages_unclassified;
