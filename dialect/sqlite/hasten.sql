-- The statement that makes outbox messages due early, for SQLite.

-- Makes scheduled or retrying outbox messages due immediately, and returns their sequence numbers.
-- Messages that are running, finished or already due are not changed.
--
-- Arguments: ?1 JSON array of sequence numbers.
-- name: make_due_now
UPDATE outbox_messages AS o SET due_at = CAST(unixepoch('subsec') * 1000000 AS INTEGER)
WHERE {listed ?1} AND state = 'pending' AND due_at > CAST(unixepoch('subsec') * 1000000 AS INTEGER)
RETURNING seq;
