-- Statements of the inbox, for SQLite. The table names are the defaults; the library puts the
-- configured ones in their place. Parameters are listed above each statement.
--
-- Statements of other files write inbox_messages as well: ../tables.go lists them all.

-- Stages one row. Of two deliveries at once the second waits for the write lock of the whole
-- database, bounded by the connection's busy timeout. ?1 is not used here: it is the lock wait
-- bound elsewhere. ?2 consumer, ?3 message id, ?4 tenant, ?5 idempotency key or NULL.
-- name: begin
INSERT INTO inbox_messages (consumer, message_id, tenant_id, idempotency_key)
SELECT ?2, ?3, ?4, ?5 WHERE ?1 IS NOT NULL
ON CONFLICT DO NOTHING
RETURNING 'fresh', '';

-- The state of the row that begin collided with, by message id or by idempotency key. One that is
-- being handled comes last, as it may still fail.
-- ?1 consumer, ?2 message id, ?3 tenant, ?4 idempotency key or NULL.
-- name: find
SELECT state FROM (
    SELECT state FROM inbox_messages WHERE consumer = ?1 AND message_id = ?2
    UNION ALL
    SELECT state FROM inbox_messages WHERE consumer = ?1 AND tenant_id = ?3 AND idempotency_key = ?4
)
ORDER BY state = 'l'
LIMIT 1;

-- The same with the id of the message that was there. ?1 consumer, ?2 message id,
-- ?3 tenant, ?4 idempotency key or NULL.
-- name: find_first
SELECT state, message_id FROM (
    SELECT state, message_id FROM inbox_messages WHERE consumer = ?1 AND message_id = ?2
    UNION ALL
    SELECT state, message_id FROM inbox_messages WHERE consumer = ?1 AND tenant_id = ?3 AND idempotency_key = ?4
)
ORDER BY state = 'l'
LIMIT 1;

-- Whether the row of one message is there. ?1 consumer, ?2 message id.
-- name: exists
SELECT state FROM inbox_messages WHERE consumer = ?1 AND message_id = ?2;

-- Deletes one chunk of rows that were processed long ago, and returns what they were. ?1 age in
-- microseconds, ?2 rows at most.
-- A row is kept while a dead or retrying message of its consumer has the same idempotency key, because that message would
-- otherwise take effect as well. The tenant is ignored: it may be unknown until the message passes the middlewares.
-- name: purge
WITH RECURSIVE queues(name) AS (
    SELECT min(consumer) FROM inbox_stored
    UNION ALL
    SELECT (SELECT min(o.consumer) FROM inbox_stored AS o WHERE o.consumer > q.name) FROM queues AS q WHERE q.name IS NOT NULL
), unhandled AS (
    SELECT consumer, message_id, idempotency_key FROM inbox_stored WHERE state = 'dead' AND state IN ('processed', 'dead')
    UNION ALL
    SELECT {owner consumer}, message_id, idempotency_key FROM inbox_stored
    WHERE consumer IN (SELECT name FROM queues WHERE {is_retry_queue name})
)
DELETE FROM inbox_messages
WHERE rowid IN (
    SELECT rowid FROM inbox_messages AS h
    WHERE state = 'p' AND recorded_at < CAST(unixepoch('subsec') * 1000000 AS INTEGER) - ?1
      AND {not_stored_formerly}
      AND (idempotency_key IS NULL OR {last_segment consumer} || ' ' || idempotency_key NOT IN (
          SELECT {last_segment u.consumer} || ' ' || u.idempotency_key FROM unhandled AS u
          WHERE u.idempotency_key IS NOT NULL
            AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = u.consumer AND m.message_id = u.message_id)))
    LIMIT ?2)
RETURNING consumer, message_id;

-- Deletes one chunk of finished messages that the inbox has kept. ?1 state, ?2 age in microseconds,
-- ?3 rows at most.
-- name: purge_stored
DELETE FROM inbox_stored
WHERE seq IN (
    SELECT seq FROM inbox_stored
    WHERE state = ?1 AND state IN ('processed', 'dead') AND finished_at < CAST(unixepoch('subsec') * 1000000 AS INTEGER) - ?2
    ORDER BY finished_at
    LIMIT ?3);

-- name: version
SELECT max(version) FROM inbox_schema;

-- The isolation level of this transaction.
-- name: isolation
SELECT 'serializable';

-- How long, in milliseconds, this connection waits for its turn to write. 0 means not at all.
-- name: patience
SELECT timeout FROM pragma_busy_timeout;

-- Whether the tables are there, with their columns. It reads no row.
-- name: probe
SELECT m.recorded_at, m.state, m.consumer, m.message_id, m.tenant_id, m.idempotency_key, m.receipt, m.lease_until,
       s.seq, s.consumer, s.topic, s.message_id, s.tenant_id, s.idempotency_key, s.ordering_key, s.payload, s.metadata,
       s.content_type, s.source, s.occurred_at, s.due_at, s.state, s.attempt, s.rejections, s.lease_owner, s.receipt,
       s.lease_until, s.last_error, s.finished_at,
       f.consumer, f.message_id, f.topic, f.attempts, f.last_error, f.first_failed_at, f.last_failed_at
FROM inbox_messages AS m, inbox_stored AS s, inbox_failures AS f WHERE false;
