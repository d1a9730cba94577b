-- Statements for the consumers that routers have registered, for SQLite.
-- The contracts are in ../postgres/registry.sql.

-- part: registrations
SELECT consumer, topic, program, router_name, at_start, retention, details FROM inbox_schema_consumers WHERE consumer <> ''

-- part: is_expired
(retention >= 0 AND seen_at < {now} - retention)

-- Without the WHERE clause, SQLite would take a following ON CONFLICT for a join's condition.
-- part: insert_listed
INSERT INTO inbox_schema_consumers (consumer, topic, program, router_name, at_start, retention, details, seen_at)
SELECT g.value ->> 'consumer', g.value ->> 'topic', g.value ->> 'program', g.value ->> 'router_name', g.value ->> 'at_start',
       g.value ->> 'retention', g.value ->> 'details', {now}
FROM json_each(?1) AS g WHERE true

-- name: list_registrations
{registrations} ORDER BY consumer, topic, program;

-- name: find_longest_retention
{registrations} AND NOT {is_expired} ORDER BY retention < 0 DESC, retention DESC, consumer, program LIMIT 1;

-- name: lock_registry
INSERT INTO inbox_schema_consumers (consumer, topic, program, router_name, at_start, retention, seen_at)
VALUES ('', '', '', '', 0, -1, {now}) ON CONFLICT DO NOTHING;

-- name: clear_at_start
UPDATE inbox_schema_consumers SET at_start = 0 WHERE program = ?1 AND router_name = ?2 AND at_start;

-- name: write_registrations
{insert_listed}
ON CONFLICT (consumer, topic, program) DO UPDATE
SET router_name = excluded.router_name, at_start = excluded.at_start, retention = excluded.retention, details = excluded.details, seen_at = excluded.seen_at;

-- name: renew_registrations
{insert_listed}
ON CONFLICT (consumer, topic, program) DO UPDATE SET retention = excluded.retention, details = excluded.details, seen_at = excluded.seen_at;

-- name: delete_expired_registrations
DELETE FROM inbox_schema_consumers WHERE {is_expired};

-- name: delete_unrenewed
DELETE FROM inbox_schema_consumers WHERE consumer = ?1 AND topic = ?2 AND program = ?3 AND seen_at < {now} - ?4;

-- name: delete_registrations
DELETE FROM inbox_schema_consumers WHERE consumer = ?1;

-- name: list_known_consumers
WITH RECURSIVE known(consumer) AS (
    SELECT min(consumer) FROM inbox_messages
    UNION ALL
    SELECT (SELECT min(m.consumer) FROM inbox_messages AS m WHERE m.consumer > k.consumer) FROM known AS k WHERE k.consumer IS NOT NULL
)
SELECT k.consumer,
       (SELECT min(m.message_id) FROM inbox_messages AS m WHERE m.consumer = k.consumer AND m.message_id <> ?1) IS NOT NULL,
       EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = k.consumer AND m.message_id = ?1)
FROM known AS k WHERE k.consumer IS NOT NULL;
