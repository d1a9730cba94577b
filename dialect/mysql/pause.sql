-- Statements that pause and resume consumers and outbox topics, for MySQL and MariaDB.
--
-- In each statement, $1 is 'inbox' or 'outbox', and $2 is the consumer or topic.

-- Stores a pause and returns one row. It returns no row if the name is already paused.
--
-- Further arguments: the operator's name and the reason.
-- name: pause
INSERT INTO inbox_schema_pauses (box, name, paused_at, paused_by, reason)
VALUES ($1, $2, {now}, $3, $4) RETURNING 'paused';

-- name: resume
DELETE FROM inbox_schema_pauses WHERE box = $1 AND name = $2;

-- name: pauses
SELECT name, paused_by, reason, paused_at
FROM inbox_schema_pauses WHERE box = $1 ORDER BY name;
