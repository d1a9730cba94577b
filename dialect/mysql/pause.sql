-- Statements that pause and resume consumers and outbox topics, for MySQL and MariaDB.
--
-- In each statement, $1 is 'inbox' or 'outbox', and $2 is the consumer or topic. Times are in
-- microseconds since the Unix epoch.

-- Returns the schema version and the current time, followed by each pause, including those that have
-- ended. If there is no pause, it returns one row in which the pause's columns are NULL.
-- name: list_pauses
SELECT v.version, {now}, p.name, p.paused_by, p.reason, p.paused_at, p.ends_at
FROM (SELECT max(version) AS version FROM inbox_schema) AS v
LEFT JOIN inbox_schema_pauses AS p ON p.box = $1 ORDER BY p.name;

-- Locks a pause, and returns it with the current time. A missing row cannot be locked, so it inserts a
-- placeholder with a paused_at of -1. The transaction must then run write or delete.
-- At Repeatable Read, only a locking read returns the latest version of a row.
-- name: lock_pause
INSERT INTO inbox_schema_pauses (box, name, paused_at, paused_by, reason) VALUES ($1, $2, -1, '', '')
ON DUPLICATE KEY UPDATE paused_at = paused_at;
SELECT paused_by, reason, paused_at, ends_at, {now} FROM inbox_schema_pauses WHERE box = $1 AND name = $2 FOR UPDATE;

-- Further arguments: the start, the operator's name, the reason, and the end or 0.
-- name: write_pause
UPDATE inbox_schema_pauses SET paused_at = $3, paused_by = $4, reason = $5, ends_at = nullif($6, 0) WHERE box = $1 AND name = $2;

-- name: delete_pause
DELETE FROM inbox_schema_pauses WHERE box = $1 AND name = $2;
