-- Statements that pause and resume consumers and outbox topics, for MySQL and MariaDB.
-- The contracts are in ../postgres/pause.sql.

-- name: list_pauses
SELECT v.version, {now}, p.name, p.paused_by, p.reason, p.paused_at, p.ends_at
FROM (SELECT max(version) AS version FROM inbox_schema) AS v
LEFT JOIN inbox_schema_pauses AS p ON p.box = $1 ORDER BY p.name;

-- At Repeatable Read, only a locking read returns the latest version of a row.
-- name: lock_pause
INSERT INTO inbox_schema_pauses (box, name, paused_at, paused_by, reason) VALUES ($1, $2, -1, '', '')
ON DUPLICATE KEY UPDATE paused_at = paused_at;
SELECT paused_by, reason, paused_at, ends_at, {now} FROM inbox_schema_pauses WHERE box = $1 AND name = $2 FOR UPDATE;

-- name: write_pause
UPDATE inbox_schema_pauses SET paused_at = $3, paused_by = $4, reason = $5, ends_at = nullif($6, 0) WHERE box = $1 AND name = $2;

-- name: delete_pause
DELETE FROM inbox_schema_pauses WHERE box = $1 AND name = $2;
