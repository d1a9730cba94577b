-- The statement of package wakeup, for MySQL and MariaDB.
-- The contracts are in ../postgres/inbox_wakeup.sql.

-- No index has only the rows with an ordering key by due time, so this may read a row without a key.
-- name: has_due_keyed_row
SELECT due_at <= {now} FROM inbox_stored FORCE INDEX (inbox_stored_time) WHERE consumer = $1 AND state = 'accepted' ORDER BY due_at LIMIT 1;
