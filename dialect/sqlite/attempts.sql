-- Statements for the errors of each message's last attempts, for SQLite.
-- The contracts are in ../postgres/attempts.sql.

-- The time of a new entry of the message {1}: its box, name and ID. The clock counts milliseconds,
-- so the time is raised if necessary to keep the entries distinct and in order.
-- part: next_time
max({now}, coalesce((SELECT max(a.failed_at) + 1 FROM inbox_schema_attempts AS a WHERE (a.box, a.name, a.message_id) = ({1})), 0))

-- The two statements that add entries return every message, because trim_attempts needs no round trip
-- here. Their WHERE clause uses the last argument, which some drivers require.
-- name: insert_inbox_attempts
INSERT INTO inbox_schema_attempts (box, name, message_id, failed_at, attempt, tenant_id, error_text)
SELECT 'inbox', g.value ->> 'consumer', g.value ->> 'id', {next_time 'inbox', g.value ->> 'consumer', g.value ->> 'id'},
       g.value ->> 'number', g.value ->> 'tenant', g.value ->> 'error'
FROM json_each(?1) AS g WHERE ?2 > 0
RETURNING name, message_id;

-- name: insert_outbox_attempts
INSERT OR IGNORE INTO inbox_schema_attempts (box, name, message_id, failed_at, attempt, tenant_id, error_text)
SELECT 'outbox', o.topic, o.message_id, {next_time 'outbox', o.topic, o.message_id}, o.rejections, o.tenant_id, o.last_error
FROM outbox_messages AS o WHERE {listed ?1} AND ?2 > 0
RETURNING name, message_id;

-- name: trim_attempts
DELETE FROM inbox_schema_attempts
WHERE {selective box = ?1} AND (name, message_id, failed_at) IN (
    SELECT name, message_id, failed_at FROM (
        SELECT a.name, a.message_id, a.failed_at, row_number() OVER (PARTITION BY g.key ORDER BY a.failed_at DESC) AS n
        FROM json_each(?2) AS g CROSS JOIN inbox_schema_attempts AS a
        WHERE a.box = ?1 AND a.name = g.value ->> 'name' AND {selective a.message_id = g.value ->> 'id'})
    WHERE n > ?3);

-- name: list_attempts
SELECT attempt, failed_at, error_text FROM inbox_schema_attempts
WHERE box = ?1 AND name = ?2 AND message_id = ?3 ORDER BY failed_at DESC LIMIT ?4;
