-- Statements of package ignored, for the messages that a cqrs processor has ignored, for SQLite.
-- The contracts are in ../postgres/inbox_ignored.sql.
--
-- A SQLite statement writes only one table, so the three statements together do the work of drop_ignored.

-- name: read_history
SELECT g.key + 1, f.must_run, 'counted', '', '', NULL, NULL, NULL
FROM json_each(?2) AS g CROSS JOIN inbox_failures AS f
WHERE f.consumer = ?1 AND {selective f.message_id = g.value ->> 'id'}
UNION ALL
SELECT g.key + 1, o.must_run, o.state, o.consumer, o.tenant_id, o.digest,
       iif(o.digest IS NULL, o.payload, NULL), iif(o.digest IS NULL, o.metadata, NULL)
FROM (SELECT ?1 AS name UNION ALL SELECT {retry_queue ?1}) AS q CROSS JOIN json_each(?2) AS g CROSS JOIN inbox_stored AS o
WHERE o.consumer = q.name AND {selective o.message_id = g.value ->> 'id'} AND +o.state IN ('accepted', 'leased', 'dead');

-- Deletes the rows that drop_ignored deletes from inbox_messages. It finds them again by age, like
-- delete_inbox_rows_of_stored in inbox_retries.sql.
-- name: delete_ignored_inbox_rows
DELETE FROM inbox_messages INDEXED BY inbox_messages_age
WHERE (recorded_at, rowid) IN (SELECT {of_ignored recorded_at}, {of_ignored rowid} FROM json_each(?2) AS g) AND +state = 'p';

-- The column {1} of the inbox row of the message g.
-- part: of_ignored
(SELECT m.{1} FROM inbox_messages AS m WHERE m.consumer = ?1 AND m.message_id = g.value ->> 'id')

-- Deletes the rows that drop_ignored deletes from inbox_stored.
-- name: delete_ignored_stored_rows
DELETE FROM inbox_stored AS o
WHERE {seq o} IN (SELECT g.value ->> 'seq' FROM json_each(?2) AS g) AND +o.consumer = ?1 AND +o.state = 'processed';
