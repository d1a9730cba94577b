-- The statement of package wakeup, for SQLite.
-- The contracts are in ../postgres/inbox_wakeup.sql.

-- name: has_due_keyed_row
SELECT o.due_at <= {now} FROM inbox_stored AS o {sorted}
WHERE {selective o.consumer = ?1} AND o.state = 'accepted' AND {has_key o} ORDER BY o.due_at LIMIT 1;
