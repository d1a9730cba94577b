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
-- name: purge
DELETE FROM inbox_messages
WHERE rowid IN (
    SELECT rowid FROM inbox_messages
    WHERE state = 'p' AND recorded_at < CAST(unixepoch('subsec') * 1000000 AS INTEGER) - ?1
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
