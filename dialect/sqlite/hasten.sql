-- The statement that makes outbox messages due early, for SQLite.
-- The contracts are in ../postgres/hasten.sql.

-- name: make_due_now
UPDATE outbox_messages AS o SET due_at = CAST(unixepoch('subsec') * 1000000 AS INTEGER)
WHERE {listed ?1} AND state = 'pending' AND due_at > CAST(unixepoch('subsec') * 1000000 AS INTEGER)
RETURNING seq;
