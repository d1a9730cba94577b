-- Statements for the consumers that routers have registered, for MySQL and MariaDB.
-- The contracts are in ../postgres/registry.sql.

-- The start of every condition. Under sql_safe_updates, a write needs a condition on the primary key.
-- part: is_registration
consumer > ''

-- part: registrations
SELECT consumer, topic, program, router_name, at_start, retention, details FROM inbox_schema_consumers WHERE {is_registration}

-- part: is_expired
(retention >= 0 AND seen_at < {now} - retention)

-- part: insert_listed
INSERT INTO inbox_schema_consumers (consumer, topic, program, router_name, at_start, retention, details, seen_at)
SELECT g.consumer, g.topic, g.program, g.router_name, g.at_start, g.retention, g.details, {now}
FROM JSON_TABLE($1, '$[*]' COLUMNS (consumer VARBINARY(255) PATH '$.consumer', topic VARBINARY(1024) PATH '$.topic',
    program VARBINARY(1024) PATH '$.program', router_name VARBINARY(1024) PATH '$.router_name', at_start TINYINT PATH '$.at_start',
    retention BIGINT PATH '$.retention', details MEDIUMBLOB PATH '$.details')) AS g

-- name: list_registrations
{registrations} ORDER BY consumer, topic, program;

-- name: find_longest_retention
{registrations} AND NOT {is_expired} ORDER BY retention < 0 DESC, retention DESC, consumer LIMIT 1;

-- name: lock_registry
INSERT INTO inbox_schema_consumers (consumer, topic, program, router_name, at_start, retention, seen_at)
VALUES ('', '', '', '', FALSE, -1, {now}) ON DUPLICATE KEY UPDATE retention = -1;

-- name: clear_at_start
UPDATE inbox_schema_consumers SET at_start = FALSE WHERE {is_registration} AND program = $1 AND router_name = $2 AND at_start;

-- name: write_registrations
{insert_listed}
ON DUPLICATE KEY UPDATE router_name = VALUES(router_name), at_start = VALUES(at_start), retention = VALUES(retention), details = VALUES(details), seen_at = VALUES(seen_at);

-- name: renew_registrations
{insert_listed}
ON DUPLICATE KEY UPDATE retention = VALUES(retention), details = VALUES(details), seen_at = VALUES(seen_at);

-- name: delete_expired_registrations
DELETE FROM inbox_schema_consumers WHERE {is_registration} AND {is_expired};

-- name: delete_unrenewed
DELETE FROM inbox_schema_consumers WHERE consumer = $1 AND topic = $2 AND program = $3 AND seen_at < {now} - $4;

-- name: delete_registrations
DELETE FROM inbox_schema_consumers WHERE consumer = $1;

-- name: list_known_consumers
{whole} {select_deep} k.consumer,
    (SELECT 1 FROM inbox_messages AS m FORCE INDEX (PRIMARY) WHERE m.consumer = k.consumer AND (m.message_id <> $1) IS TRUE LIMIT 1) IS NOT NULL,
    (SELECT 1 FROM inbox_messages AS m FORCE INDEX (PRIMARY) WHERE m.consumer = k.consumer AND m.message_id = $1) IS NOT NULL
FROM {consumers_in inbox_messages FORCE INDEX (PRIMARY)};
