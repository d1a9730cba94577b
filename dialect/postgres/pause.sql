-- Statements that pause and resume consumers and outbox topics, for PostgreSQL.
--
-- In each statement, $1 is 'inbox' or 'outbox', and $2 is the consumer or topic. Times are in
-- microseconds since the Unix epoch.

-- Returns the schema version and the current time, followed by each pause, including those that have
-- ended. If there is no pause, it returns one row in which the pause's columns are NULL.
-- name: list_pauses
SELECT v.version, {to_micros statement_timestamp()}, p.name, p.paused_by, p.reason, {to_micros p.paused_at}, {to_micros p.ends_at}
FROM (SELECT max(version) AS version FROM inbox_schema) AS v
LEFT JOIN inbox_schema_pauses AS p ON p.box = $1::text ORDER BY p.name;

-- Locks a pause, and returns it with the current time. A missing row cannot be locked, so it inserts a
-- placeholder with a paused_at of -1. The transaction must then run write_pause or delete_pause.
-- name: lock_pause
INSERT INTO inbox_schema_pauses (box, name, paused_at, paused_by, reason)
VALUES ($1::text, $2::text, {from_micros (-1)}, '', '')
ON CONFLICT (box, name) DO UPDATE SET name = excluded.name
RETURNING paused_by, reason, {to_micros paused_at}, {to_micros ends_at}, {to_micros clock_timestamp()};

-- Updates a pause that lock_pause has locked.
--
-- Further arguments: the start, the operator's name, the reason, and the end or 0.
-- name: write_pause
UPDATE inbox_schema_pauses
SET paused_at = {from_micros $3}, paused_by = $4::text, reason = $5::text, ends_at = nullif({from_micros $6}, timestamptz 'epoch')
WHERE box = $1::text AND name = $2::text;

-- Deletes a pause.
-- name: delete_pause
DELETE FROM inbox_schema_pauses WHERE box = $1::text AND name = $2::text;

-- part: to_micros
(extract(epoch FROM {1}) * 1000000)::bigint

-- part: from_micros
(timestamptz 'epoch' + {1}::bigint * interval '1 microsecond')
