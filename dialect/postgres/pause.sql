-- Statements that pause and resume consumers and outbox topics, for PostgreSQL.
--
-- In each statement, $1 is 'inbox' or 'outbox', and $2 is the consumer or topic.

-- name: available
SELECT {readable inbox_schema_pauses};

-- Stores a pause and returns one row. It returns no row if the name is already paused.
--
-- Further arguments: the operator's name and the reason.
-- name: pause
INSERT INTO inbox_schema_pauses (box, name, paused_at, paused_by, reason)
VALUES ($1::text, $2::text, now(), $3::text, $4::text)
ON CONFLICT (box, name) DO NOTHING RETURNING 'paused';

-- name: resume
DELETE FROM inbox_schema_pauses WHERE box = $1::text AND name = $2::text;

-- name: pauses
SELECT name, paused_by, reason, (extract(epoch FROM paused_at) * 1000000)::bigint
FROM inbox_schema_pauses WHERE box = $1::text ORDER BY name;
