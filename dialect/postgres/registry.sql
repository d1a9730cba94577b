-- Statements for the consumers that routers have registered, for PostgreSQL. The table has about one row
-- per handler. A retention is in microseconds, and -1 means indefinitely.

-- part: registrations
SELECT consumer, topic, program, router_name, at_start, retention, details FROM inbox_schema_consumers WHERE consumer <> ''

-- part: is_expired
(retention >= 0 AND seen_at < statement_timestamp() - retention * interval '1 microsecond')

-- Inserts the registrations in $1, a JSON array of objects with the table's columns.
-- part: insert_listed
INSERT INTO inbox_schema_consumers (consumer, topic, program, router_name, at_start, retention, details, seen_at)
SELECT g.consumer, g.topic, g.program, g.router_name, g.at_start, g.retention, g.details, statement_timestamp()
FROM json_to_recordset($1::text::json) AS g(consumer text, topic text, program text, router_name text, at_start boolean, retention bigint, details text)

-- Returns all registrations. Columns: consumer, topic, program, router name, at_start, retention and
-- details.
-- name: list_registrations
{registrations} ORDER BY consumer, topic, program;

-- Like list_registrations, but returns the unexpired registration with the longest retention.
-- name: find_longest_retention
{registrations} AND NOT {is_expired} ORDER BY retention < 0 DESC, retention DESC, consumer, program LIMIT 1;

-- Waits for the other transactions that write to the table. A missing row cannot be locked, so it inserts
-- a placeholder with an empty consumer. The transaction must delete that with delete_registrations.
-- name: lock_registry
INSERT INTO inbox_schema_consumers (consumer, topic, program, router_name, at_start, retention, seen_at)
VALUES ('', '', '', '', false, -1, statement_timestamp()) ON CONFLICT DO NOTHING;

-- Clears at_start in a router's registrations.
--
-- Arguments: $1 program, $2 router name.
-- name: clear_at_start
UPDATE inbox_schema_consumers SET at_start = false WHERE program = $1::text AND router_name = $2::text AND at_start;

-- Inserts or replaces registrations.
--
-- Arguments: $1 JSON array of objects with the columns of list_registrations.
-- name: write_registrations
{insert_listed}
ON CONFLICT (consumer, topic, program) DO UPDATE
SET router_name = excluded.router_name, at_start = excluded.at_start, retention = excluded.retention, details = excluded.details, seen_at = excluded.seen_at;

-- Like write_registrations, but an existing row keeps the facts of the latest startup.
-- name: renew_registrations
{insert_listed}
ON CONFLICT (consumer, topic, program) DO UPDATE SET retention = excluded.retention, details = excluded.details, seen_at = excluded.seen_at;

-- Deletes the registrations that were not renewed within their retention.
-- name: delete_expired_registrations
DELETE FROM inbox_schema_consumers WHERE {is_expired};

-- Deletes a registration unless it was renewed recently.
--
-- Arguments: $1 consumer, $2 topic, $3 program, $4 time without a renewal, in microseconds.
-- name: delete_unrenewed
DELETE FROM inbox_schema_consumers
WHERE consumer = $1::text AND topic = $2::text AND program = $3::text AND seen_at < statement_timestamp() - $4::bigint * interval '1 microsecond';

-- Deletes a consumer's registrations.
--
-- Arguments: $1 consumer.
-- name: delete_registrations
DELETE FROM inbox_schema_consumers WHERE consumer = $1::text;

-- Returns each consumer with an inbox row, whether it has the row of a message, and whether it has a
-- rename marker.
--
-- Arguments: $1 message ID of the rename marker.
-- name: list_known_consumers
SELECT k.consumer,
       (SELECT m.message_id FROM inbox_messages AS m WHERE m.consumer = k.consumer AND m.message_id <> $1::text ORDER BY m.message_id LIMIT 1) IS NOT NULL,
       EXISTS (SELECT FROM {row_by_id m.consumer = k.consumer AND m.message_id BETWEEN $1::text AND $1::text})
FROM {consumers_of inbox_messages} AS k;
