-- This migration is compatible. It adds a column, and rewrites no table. Apply it in one transaction.

-- +goose Up

-- Other sessions queue behind a statement that waits for a lock, so the wait is short.
SET LOCAL lock_timeout = '2s';

--   details  JSON with the handler's recent queues, or a job's payload type. NULL means unknown.
ALTER TABLE inbox_schema_consumers ADD IF NOT EXISTS details text;

-- +goose Down
SET LOCAL lock_timeout = '2s';

ALTER TABLE inbox_schema_consumers DROP IF EXISTS details;
