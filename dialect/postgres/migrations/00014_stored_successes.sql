-- This migration is compatible. It adds two columns, and rewrites no table. Apply it in one transaction.

-- +goose Up

-- Other sessions queue behind a statement that waits for a lock, so the wait is short.
SET LOCAL lock_timeout = '2s';

-- Only the rows that record a dead hook use these columns. NULL means false, and takes no space in the other rows.
--   had_success   the message's leased handler has succeeded, but that success has not committed
--   hook_skipped  the row exists only for that success, so no hook has committed
ALTER TABLE inbox_messages ADD IF NOT EXISTS had_success boolean, ADD IF NOT EXISTS hook_skipped boolean;

-- +goose Down
SET LOCAL lock_timeout = '2s';

-- The rows stay, and then count as committed hooks, so the successes are still not compensated.
ALTER TABLE inbox_messages DROP IF EXISTS had_success, DROP IF EXISTS hook_skipped;
