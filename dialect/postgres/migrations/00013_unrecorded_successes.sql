-- This migration is compatible. It adds a column, and rewrites no table. Apply it in one transaction.

-- +goose Up

-- Other sessions queue behind a statement that waits for a lock, so the wait is short.
SET LOCAL lock_timeout = '2s';

--   had_success  a leased handler has succeeded in one of the failed attempts, so the dead hook must not run
ALTER TABLE inbox_failures ADD IF NOT EXISTS had_success boolean NOT NULL DEFAULT false;

-- +goose Down
SET LOCAL lock_timeout = '2s';

ALTER TABLE inbox_failures DROP IF EXISTS had_success;
