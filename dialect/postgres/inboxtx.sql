-- The statement with which package inboxtx limits the lock waits of an operator's transaction, for
-- PostgreSQL.

-- Sets the transaction's lock timeout and returns the previous value.
--
-- Arguments: $1 timeout, such as '5000ms'.
-- name: swap_lock_timeout
WITH old AS MATERIALIZED (SELECT current_setting('lock_timeout') AS value)
SELECT concat(value, left(set_config('lock_timeout', $1::text, true), 0)) FROM old;
