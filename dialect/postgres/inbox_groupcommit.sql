-- Statements of package groupcommit, which lets the writes of several messages share a transaction, for
-- PostgreSQL.

-- Does the work of use_indexes, and limits the lock waits of the rest of the transaction, so that one
-- locked row does not delay a group for long. The result is ignored.
-- name: limit_group_lock_wait
SELECT {use_indexes}, set_config('lock_timeout', '100ms', true);
