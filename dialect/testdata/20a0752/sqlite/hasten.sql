-- Statements that shorten a wait, for SQLite. The table names are the defaults; the library puts the configured ones in their place.

-- Makes messages of the outbox due that wait for a later time, and returns their numbers. ?1 JSON array of numbers.
-- name: hasten
UPDATE outbox_messages SET due_at = CAST(unixepoch('subsec') * 1000000 AS INTEGER)
WHERE seq IN (SELECT value FROM json_each(?1)) AND state = 'pending' AND due_at > CAST(unixepoch('subsec') * 1000000 AS INTEGER)
RETURNING seq;
