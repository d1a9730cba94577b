-- Statements for failure records and dead inbox messages, for PostgreSQL. A failure record is a message's
-- row in inbox_failures, which holds its failure count. Dead messages are in inbox_stored.

-- Records a failed delivery and returns the message's number of failed deliveries. A new failure
-- record starts at 1.
--
-- Arguments:
--   $1  consumer
--   $2  message ID
--   $3  topic
--   $4  error text
--   $5  increment: 1, or 0 if the delivery is already counted or must not count
--   $6  whether the handler has failed, which sets must_run
--
-- Handler transactions never write inbox_failures, so this statement waits only briefly, for
-- another update of the same failure record.
-- name: increment_failure_count
INSERT INTO inbox_failures AS f (consumer, message_id, topic, attempts, last_error, must_run)
VALUES ($1, $2, $3, greatest(1, $5::int), $4, $6::boolean)
ON CONFLICT (consumer, message_id) DO UPDATE
SET topic = excluded.topic, attempts = f.attempts + $5::int, last_error = excluded.last_error, last_failed_at = now(),
    must_run = f.must_run OR excluded.must_run
RETURNING attempts;

-- Decrements a message's failure count. The library may count a delivery as failed before the
-- handler runs, so that a crash counts as an attempt. This statement takes that back if the
-- delivery should not count. It changes nothing if the count is 1 (see delete_failure_count_of_one).
--
-- Arguments: $1 consumer, $2 message ID.
-- name: decrement_failure_count
UPDATE inbox_failures SET attempts = attempts - 1 WHERE consumer = $1 AND message_id = $2 AND attempts > 1;

-- Deletes a message's failure record if its failure count is 1. This takes back a failure that was
-- counted before the handler ran, in case of a crash, when the delivery ended without failing.
--
-- Arguments: $1 consumer, $2 message ID.
-- name: delete_failure_count_of_one
DELETE FROM inbox_failures WHERE consumer = $1 AND message_id = $2 AND attempts = 1;

-- Returns a message's number of failed deliveries, or no row if it has no failure record. It can
-- run in a handler's transaction, so it must not lock the record.
--
-- Arguments: $1 consumer, $2 message ID.
-- name: read_failure_count
SELECT attempts FROM inbox_failures, {by_index} WHERE consumer = $1 AND message_id BETWEEN $2 AND $2 ORDER BY message_id LIMIT 1;

-- Returns had_success, which only an earlier release sets, or no row if the message has no failure record.
-- It locks the record.
--
-- Arguments: $1 consumer, $2 message ID.
-- name: read_had_success
SELECT had_success FROM inbox_failures WHERE consumer = $1 AND message_id = $2 FOR UPDATE;

-- Deletes a message's failure record.
--
-- Arguments: $1 consumer, $2 message ID.
-- name: delete_failure_count
DELETE FROM inbox_failures WHERE consumer = $1 AND message_id = $2;

-- Returns the failure records of messages that are not processed, most recent failure first. A record
-- under a processed ID is returned if it belongs to a different message in the retry queue.
--
-- Columns: consumer, message ID, topic, number of failed deliveries, last error, time of the first
-- failure and time of the last failure. Times are microseconds since the Unix epoch.
--
-- Arguments:
--   $1  consumer, or '' for any
--   $2  topic, or '' for any
--   $3  substring of the last error, or '' for any
--   $4  minimum time since the last failure, in microseconds
--   $5  maximum number of rows to return
--
-- The records are read by age, unless the consumer has fewer than 1,000. For a consumer with more,
-- the statement also reads the newer records of other consumers.
-- name: list_failures
WITH few AS MATERIALIZED (
    SELECT * FROM inbox_failures WHERE $1::text <> '' AND consumer = $1::text ORDER BY message_id LIMIT 1000
)
SELECT f.consumer, f.message_id, f.topic, f.attempts, f.last_error,
       (extract(epoch FROM f.first_failed_at) * 1000000)::bigint, (extract(epoch FROM f.last_failed_at) * 1000000)::bigint
FROM (SELECT * FROM few AS f WHERE (SELECT count(*) FROM few) < 1000 AND {failing}
      UNION ALL
      (SELECT * FROM inbox_failures AS f WHERE ($1::text = '' OR (SELECT count(*) FROM few) = 1000) AND {failing}
       ORDER BY f.last_failed_at DESC LIMIT $5::int)) AS f
ORDER BY f.last_failed_at DESC, f.attempts DESC LIMIT $5::int;

-- part: failing
($1::text = '' OR f.consumer = $1::text) AND ($2::text = '' OR f.topic = $2::text)
  AND ($3::text = '' OR strpos(f.last_error, $3::text) > 0)
  AND f.last_failed_at <= now() - $4::bigint * interval '1 microsecond'
  AND NOT EXISTS (SELECT FROM inbox_messages AS m WHERE m.consumer = f.consumer AND m.message_id = f.message_id AND (m.state = 'p') IS TRUE
                    AND NOT EXISTS (SELECT FROM inbox_stored AS o
                                    WHERE o.consumer = {retry_queue m.consumer} AND o.message_id = m.message_id AND NOT ({same_message o}) OFFSET 0)
                  OFFSET 0)

-- Deletes a message's inbox row, so that later deliveries are not treated as duplicates. Usually
-- insert_inbox_row inserted that row earlier in the same transaction.
--
-- Arguments: $1 consumer, $2 message ID.
-- name: delete_inbox_row
DELETE FROM inbox_messages WHERE consumer = $1 AND message_id = $2;

-- Stores a message as dead. If the consumer already has a stored message with this ID, that row is
-- overwritten.
--
-- Arguments:
--   $1  consumer
--   $2  message ID
--   $3  topic
--   $4  payload
--   $5  metadata
--   $6  error text
--   $7  number of failed deliveries
--   $8  tenant
--   $9  idempotency key or NULL
--   $10 digest or NULL
--   $11 ordering key or NULL
--   $12 content type or NULL
--   $13 source or NULL
--   $14 occurrence time in microseconds since the Unix epoch, or NULL
--
-- In the same transaction, the caller first inserts and deletes the message's inbox row (insert_inbox_row
-- and delete_inbox_row). This proves that the message is neither processed nor being handled, and blocks
-- other deliveries until the commit. Overwriting is therefore safe: an existing stored row is either dead
-- or left over from a message whose inbox row was purged.
-- name: upsert_dead_row
INSERT INTO inbox_stored (consumer, message_id, state, topic, payload, metadata, last_error, rejections, tenant_id,
                          idempotency_key, finished_at, must_run, digest, ordering_key, content_type, source, occurred_at)
VALUES ($1, $2, 'dead', $3, $4, $5, $6, $7, $8, $9, now(), true, CAST($10 AS bigint), $11::text, $12::text, $13::text,
        timestamptz 'epoch' + $14::bigint * interval '1 microsecond')
ON CONFLICT (consumer, message_id) DO UPDATE
SET state = 'dead', topic = excluded.topic, payload = excluded.payload, metadata = excluded.metadata, last_error = excluded.last_error,
    rejections = excluded.rejections, tenant_id = excluded.tenant_id, idempotency_key = excluded.idempotency_key,
    ordering_key = excluded.ordering_key, content_type = excluded.content_type, source = excluded.source, occurred_at = excluded.occurred_at,
    finished_at = excluded.finished_at, must_run = true, digest = excluded.digest,
    erased_at = NULL, stripped = false, expired_leases = NULL, first_expired_at = NULL, last_expired_at = NULL;

-- Returns the distinct values of the consumer column of inbox_stored in ascending order, including
-- the names of retry queues.
-- name: list_queues
SELECT consumer FROM {consumers_of inbox_stored} AS k;

-- Returns one page of dead messages in sequence order. A dead message is omitted if a later delivery
-- of it was processed, was accepted or is being handled. The inbox row of a different message with its
-- ID does not hide it.
--
-- Columns: sequence number, consumer, topic, message ID, tenant, idempotency key, ordering key,
-- payload, metadata, content type, source, occurrence time, number of failed deliveries, last error
-- and the time when the message became dead. Times are microseconds since the Unix epoch.
--
-- Arguments:
--   $1  consumer, or '' for any
--   $2  topic, or '' for any
--   $3  substring of the last error, or '' for any
--   $4  minimum time since the message became dead, in microseconds
--   $5  sequence number after which the page starts
--   $6  maximum number of rows to return
--   $7  whether to return payloads
--   $8  tenant, or '' for any
-- name: list_dead
{dead_page SELECT d.seq FROM (SELECT $1::text AS consumer WHERE $1::text <> ''
                              UNION ALL
                              SELECT consumer FROM {consumers_by state FROM inbox_stored AS o WHERE {failed o}} AS k WHERE $1::text = '') AS k
    CROSS JOIN LATERAL (
        SELECT o.seq FROM inbox_stored AS o
        WHERE o.consumer = k.consumer AND {failed o} AND (o.state, o.seq) > ('dead', $5::bigint) AND o.state <= 'dead' AND {dead_fits}
        ORDER BY o.state, o.seq LIMIT $6::int) AS d};

-- The first rows of those that the query {1} selects.
-- part: dead_page
SELECT o.seq, o.consumer, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       CASE WHEN $7::boolean THEN o.payload END, o.metadata, o.content_type, o.source,
       (extract(epoch FROM CASE WHEN isfinite(o.occurred_at) THEN least(o.occurred_at, '9999-12-31') END) * 1000000)::bigint,
       o.rejections, o.last_error, (extract(epoch FROM o.finished_at) * 1000000)::bigint
FROM inbox_stored AS o
WHERE o.seq = ANY (ARRAY(SELECT seq FROM ({1} OFFSET 0) AS found ORDER BY seq LIMIT $6::int))
ORDER BY o.seq

-- part: dead_fits
(o.seq > $5::bigint
  AND ($1::text = '' OR o.consumer = $1::text) AND ($2::text = '' OR o.topic = $2::text)
  AND ($3::text = '' OR strpos(o.last_error, $3::text) > 0) AND ($8::text = '' OR o.tenant_id = $8::text)
  AND o.finished_at <= now() - $4::bigint * interval '1 microsecond'
  AND NOT EXISTS (SELECT FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id AND {same_message o} OFFSET 0)) IS TRUE

-- Inserts inbox rows in state 'a' (accepted) for dead messages, as the first step of a replay.
-- Other deliveries of these messages then count as duplicates. A message whose ID or idempotency
-- key already has an inbox row gets no new row and stays dead.
--
-- Arguments: $1 JSON array of sequence numbers, $2 lock wait timeout, such as '5000ms'.
--
-- The dead rows stay locked for replay_stored_rows, which follows in the same transaction.
-- name: insert_replayed_inbox_rows
WITH bound AS MATERIALIZED (
    SELECT {limit_lock_wait $2}
), dead AS MATERIALIZED (
    SELECT o.consumer, o.message_id, o.tenant_id, o.idempotency_key, o.digest FROM inbox_stored AS o, bound
    WHERE o.seq = ANY (ARRAY(SELECT r::text::bigint FROM json_array_elements($1::text::json) AS r)) AND (o.state = 'dead') IS TRUE
    ORDER BY o.seq FOR UPDATE OF o
)
INSERT INTO inbox_messages (state, consumer, message_id, tenant_id, idempotency_key, digest)
SELECT 'a', consumer, message_id, tenant_id, idempotency_key, digest FROM dead
ORDER BY consumer, message_id
ON CONFLICT DO NOTHING;

-- Deletes dead messages and returns the consumer of each.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: discard_dead
DELETE FROM inbox_stored AS o
WHERE o.seq = ANY (ARRAY(SELECT r::text::bigint FROM json_array_elements($1::text::json) AS r)) AND (o.state = 'dead') IS TRUE
RETURNING o.consumer;
