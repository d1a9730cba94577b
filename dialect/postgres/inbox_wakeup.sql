-- The statement of package wakeup, for PostgreSQL.

-- Reads one row of the queue $1. It returns no row only if the queue has no unclaimed row with an
-- ordering key, and false only if no such row is due.
-- name: has_due_keyed_row
SELECT o.due_at <= now() FROM inbox_stored AS o
WHERE o.consumer = $1::text AND o.state = 'accepted' AND {open_keyed o} ORDER BY {free_at o} LIMIT 1;
