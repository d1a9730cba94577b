-- Statements for failure records (inbox_failures) and dead inbox messages (inbox_stored), for
-- SQLite.

-- Records a failed delivery and returns the message's number of failed deliveries. A new failure
-- record starts at 1.
--
-- Arguments:
--   ?1  consumer
--   ?2  message ID
--   ?3  topic
--   ?4  error text
--   ?5  increment: 1, or 0 if the delivery is already counted or must not count
--   ?6  whether the handler has failed, which sets must_run
-- name: increment_failure_count
INSERT INTO inbox_failures AS f (consumer, message_id, topic, attempts, last_error, must_run)
VALUES (?1, ?2, ?3, max(1, ?5), ?4, ?6)
ON CONFLICT (consumer, message_id) DO UPDATE
SET topic = excluded.topic, attempts = f.attempts + ?5, last_error = excluded.last_error, last_failed_at = excluded.last_failed_at,
    must_run = f.must_run OR excluded.must_run
RETURNING attempts;

-- Decrements a message's failure count. The library may count a delivery as failed before the
-- handler runs, so that a crash counts as an attempt. This statement takes that back if the
-- delivery should not count. It changes nothing if the count is 1 (see delete_failure_count_of_one).
--
-- Arguments: ?1 consumer, ?2 message ID.
-- name: decrement_failure_count
UPDATE inbox_failures SET attempts = attempts - 1 WHERE consumer = ?1 AND message_id = ?2 AND attempts > 1;

-- Deletes a message's failure record if its failure count is 1. This takes back a failure that was
-- counted before the handler ran, in case of a crash, when the delivery ended without failing.
--
-- Arguments: ?1 consumer, ?2 message ID.
-- name: delete_failure_count_of_one
DELETE FROM inbox_failures WHERE consumer = ?1 AND message_id = ?2 AND attempts = 1;

-- Returns a message's number of failed deliveries, or no row if it has no failure record. It can
-- run in a handler's transaction, so it must not lock the record.
--
-- Arguments: ?1 consumer, ?2 message ID.
-- name: read_failure_count
SELECT attempts FROM inbox_failures WHERE consumer = ?1 AND message_id = ?2;

-- Returns had_success, which only an earlier release sets, or no row if the message has no failure record.
--
-- Arguments: ?1 consumer, ?2 message ID.
-- name: read_had_success
SELECT had_success FROM inbox_failures WHERE consumer = ?1 AND message_id = ?2;

-- Deletes a message's failure record.
--
-- Arguments: ?1 consumer, ?2 message ID.
-- name: delete_failure_count
DELETE FROM inbox_failures WHERE consumer = ?1 AND message_id = ?2;

-- Returns the failure records of messages that are not processed, most recent failure first. A record
-- under a processed ID is returned if it belongs to a different message in the retry queue.
--
-- Columns: consumer, message ID, topic, number of failed deliveries, last error, time of the first
-- failure and time of the last failure. Times are microseconds since the Unix epoch.
--
-- Arguments:
--   ?1  consumer, or '' for any
--   ?2  topic, or '' for any
--   ?3  substring of the last error, or '' for any
--   ?4  minimum time since the last failure, in microseconds
--   ?5  maximum number of rows to return
--
-- The records of a consumer with fewer than 1,000 are read by primary key, and others in time order.
-- name: list_failures
WITH few AS MATERIALIZED (SELECT rowid AS place, * FROM inbox_failures WHERE ?1 <> '' AND {selective consumer = ?1} LIMIT 1000)
SELECT consumer, message_id, topic, attempts, last_error, first_failed_at, last_failed_at FROM (
    SELECT * FROM few AS f WHERE (SELECT count(*) FROM few) < 1000 AND {failing}
    UNION ALL
    SELECT * FROM (SELECT f.rowid, f.* FROM inbox_failures AS f {sorted} WHERE {failing}
                   ORDER BY f.last_failed_at DESC, f.attempts DESC LIMIT iif(?1 = '' OR (SELECT count(*) FROM few) = 1000, ?5, 0)))
ORDER BY last_failed_at DESC, attempts DESC, place DESC LIMIT ?5;

-- part: failing
(?1 = '' OR +f.consumer = ?1) AND (?2 = '' OR f.topic = ?2) AND (?3 = '' OR instr(f.last_error, ?3) > 0) AND f.last_failed_at <= {now} - ?4
  AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = f.consumer AND m.message_id = f.message_id AND m.state = 'p'
                    AND NOT EXISTS (SELECT 1 FROM inbox_stored AS o
                                    WHERE o.consumer = {retry_queue m.consumer} AND o.message_id = m.message_id AND NOT ({same_message o})))

-- Deletes a message's inbox row, so that later deliveries are not treated as duplicates. Usually
-- the begin statement inserted that row earlier in the same transaction.
--
-- Arguments: ?1 consumer, ?2 message ID.
-- name: delete_inbox_row
DELETE FROM inbox_messages WHERE consumer = ?1 AND message_id = ?2;

-- Stores a message as dead. If the consumer already has a stored message with this ID, that row is
-- overwritten.
--
-- Arguments:
--   ?1  consumer
--   ?2  message ID
--   ?3  topic
--   ?4  payload
--   ?5  metadata
--   ?6  error text
--   ?7  number of failed deliveries
--   ?8  tenant
--   ?9  idempotency key or NULL
--   ?10 digest or NULL
--   ?11 ordering key or NULL
--   ?12 content type or NULL
--   ?13 source or NULL
--   ?14 occurrence time in microseconds since the Unix epoch, or NULL
--
-- In the same transaction, the caller first inserts and deletes the message's inbox row (begin and
-- unstage). This proves that the message is neither processed nor being handled, and blocks other
-- deliveries until the commit. Overwriting is therefore safe: an existing stored row is either dead
-- or left over from a message whose inbox row was purged.
-- name: upsert_dead_row
INSERT INTO inbox_stored (consumer, message_id, state, topic, payload, metadata, last_error, rejections, tenant_id,
                          idempotency_key, finished_at, must_run, digest, ordering_key, content_type, source, occurred_at)
VALUES (?1, ?2, 'dead', ?3, ?4, ?5, ?6, ?7, ?8, ?9, CAST(unixepoch('subsec') * 1000000 AS INTEGER), 1, ?10, ?11, ?12, ?13, ?14)
ON CONFLICT (consumer, message_id) DO UPDATE
SET state = 'dead', topic = excluded.topic, payload = excluded.payload, metadata = excluded.metadata, last_error = excluded.last_error,
    rejections = excluded.rejections, tenant_id = excluded.tenant_id, idempotency_key = excluded.idempotency_key,
    ordering_key = excluded.ordering_key, content_type = excluded.content_type, source = excluded.source, occurred_at = excluded.occurred_at,
    finished_at = excluded.finished_at, must_run = 1, digest = excluded.digest,
    erased_at = NULL, stripped = 0, expired_leases = NULL, first_expired_at = NULL, last_expired_at = NULL;

-- Returns the distinct values of the consumer column of inbox_stored in ascending order, including
-- the names of retry queues.
-- name: list_queues
WITH RECURSIVE {queues}
SELECT name FROM queues WHERE name IS NOT NULL;

-- Returns one page of dead messages in sequence order. A dead message is omitted if a later delivery
-- of it was processed, was accepted or is being handled. The inbox row of a different message with its
-- ID does not hide it.
--
-- Columns: sequence number, consumer, topic, message ID, tenant, idempotency key, ordering key,
-- payload, metadata, content type, source, occurrence time, number of failed deliveries, last error
-- and the time when the message became dead. Times are microseconds since the Unix epoch.
--
-- Arguments:
--   ?1  consumer, or '' for any
--   ?2  topic, or '' for any
--   ?3  substring of the last error, or '' for any
--   ?4  minimum time since the message became dead, in microseconds
--   ?5  sequence number after which the page starts
--   ?6  maximum number of rows to return
--   ?7  whether to return payloads
--   ?8  tenant, or '' for any
--
-- It merges one page of each consumer.
-- name: list_dead
WITH RECURSIVE {queues}, page(seq) AS MATERIALIZED (
    SELECT p.value FROM queues AS q CROSS JOIN json_each((SELECT json_group_array(seq) FROM (
        SELECT o.seq FROM inbox_stored AS o WHERE {selective o.consumer = q.name} AND {failed o} AND {dead_page}))) AS p
    WHERE ?1 IN ('', q.name) ORDER BY 1 LIMIT ?6
)
SELECT {dead_columns}
FROM page CROSS JOIN inbox_stored AS o WHERE {seq o} = page.seq ORDER BY o.seq;

-- part: dead_columns
o.seq, o.consumer, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       CASE WHEN ?7 THEN o.payload END, o.metadata, o.content_type, o.source, o.occurred_at,
       o.rejections, o.last_error, o.finished_at

-- part: dead_page
o.state = 'dead' AND o.seq > ?5 AND (?2 = '' OR o.topic = ?2) AND (?3 = '' OR instr(o.last_error, ?3) > 0) AND o.finished_at <= {now} - ?4
  AND (?8 = '' OR o.tenant_id = ?8)
  AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id AND {same_message o})
ORDER BY o.seq LIMIT ?6

-- Inserts inbox rows in state 'a' (accepted) for dead messages, as the first step of a replay.
-- Other deliveries of these messages then count as duplicates. A message whose ID or idempotency
-- key already has an inbox row gets no new row and stays dead.
--
-- Arguments:
--   ?1  JSON array of sequence numbers
--   ?2  lock wait timeout (ignored, but must not be NULL)
-- name: insert_replayed_inbox_rows
INSERT INTO inbox_messages (state, consumer, message_id, tenant_id, idempotency_key, digest)
SELECT 'a', o.consumer, o.message_id, o.tenant_id, o.idempotency_key, o.digest FROM inbox_stored AS o
WHERE {listed ?1} AND ?2 IS NOT NULL AND o.state = 'dead'
ORDER BY +o.consumer, +o.message_id
ON CONFLICT DO NOTHING;

-- Deletes dead messages and returns the consumer of each.
--
-- Arguments: ?1 JSON array of sequence numbers.
-- name: discard_dead
DELETE FROM inbox_stored AS o WHERE {listed ?1} AND state = 'dead' RETURNING consumer;
