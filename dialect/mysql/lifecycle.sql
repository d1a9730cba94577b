-- Statements that read stored messages and change their state in place, for MySQL and MariaDB.
-- inboxstore/retries.go describes the state transitions. A queue name is a value of the consumer
-- column: either a consumer or its retry queue.

-- The table that this file's statements work on. Shared SQL fragments in parts.sql refer to it as
-- {table}.
-- part: table
inbox_stored

-- Returns the sequence number and state of a stored message, or no row if there is none.
--
-- Arguments: $1 queue name, $2 message ID.
-- name: find_stored_row
SELECT seq, state FROM inbox_stored FORCE INDEX (inbox_stored_id) WHERE consumer = $1 AND message_id = $2;

-- Returns a stored message without locking it.
--
-- Columns: those of lock_stored_row, the payload, and the due time in microseconds since the Unix epoch.
--
-- Arguments: $1 sequence number.
-- name: read_stored_row
SELECT consumer, message_id, state, tenant_id, COALESCE(idempotency_key, ''), metadata, last_error, rejections, COALESCE(digest, 0),
       payload, due_at
FROM inbox_stored WHERE seq = $1;

-- Returns a row if a message that was claimed from a retry queue still has that lease. Otherwise the
-- library skips the retry. Another delivery may have taken over and made the message dead. It may also
-- have processed the message, and a purge may then have deleted both the retry and the deduplication
-- record. The check runs after the begin statement has inserted a new inbox row.
--
-- Arguments: $1 consumer, $2 message ID, $3 sequence number, $4 lease token.
-- name: is_retry_leased
SELECT 1 FROM inbox_stored WHERE seq = $3 AND lease_token = $4 AND message_id = $2 AND {owner consumer} = $1;

-- Locks and returns a stored message. It returns a row only if $2 is the message's lease token, or
-- if $2 is empty and the message has no unexpired lease.
--
-- Columns: queue name, message ID, state, tenant, idempotency key ('' if none), metadata, last
-- error, number of failed deliveries and digest (0 if none).
--
-- Arguments:
--   $1  sequence number
--   $2  the caller's lease token, or '' to require that the row has no unexpired lease
-- name: lock_stored_row
SELECT consumer, message_id, state, tenant_id, COALESCE(idempotency_key, ''), metadata, last_error, rejections, COALESCE(digest, 0)
FROM inbox_stored
WHERE seq = $1 AND (lease_token = $2 OR $2 = '' AND (state <> 'leased' OR lease_until < {now})) FOR UPDATE;

-- Updates a row of inbox_stored and clears its lease. The caller first checks the lease with
-- lock_stored_row, in the same transaction.
--
-- Arguments:
--   $1  sequence number
--   $2  queue name
--   $3  new state: 'accepted' (unclaimed) or 'dead'
--   $4  tenant
--   $5  idempotency key or NULL
--   $6  metadata
--   $7  error text
--   $8  number of failed deliveries
--   $9  delay until the message is due, in microseconds
--   $10 digest or NULL
-- name: update_stored_row
UPDATE inbox_stored AS o
SET o.consumer = $2, o.state = $3, o.tenant_id = $4, o.idempotency_key = $5, o.metadata = $6, o.last_error = $7, o.rejections = $8,
    o.due_at = {now} + $9, o.finished_at = IF($3 = 'dead', {now}, NULL), o.lane = IF($3 = 'dead', NULL, o.ordering_key), {unleased},
    o.digest = $10, o.must_run = o.must_run OR $3 = 'dead',
    o.expired_leases = CASE WHEN $3 <> 'dead' THEN o.expired_leases END,
    o.first_expired_at = CASE WHEN $3 <> 'dead' THEN o.first_expired_at END,
    o.last_expired_at = CASE WHEN $3 <> 'dead' THEN o.last_expired_at END
WHERE o.seq = $1;

-- Sets must_run in a stored message's row, if the argument or the message's failure record says so.
--
-- Arguments: $1 queue name, $2 message ID, $3 the lease token that the row must have, or '' for any,
-- $4 whether the message is known to need the flag.
-- name: set_must_run
SELECT MAX(seq) INTO @inbox_held FROM inbox_stored FORCE INDEX (inbox_stored_id)
WHERE consumer = $1 AND message_id = $2 AND NOT must_run AND (LENGTH($3) = 0 OR lease_token = $3)
  AND ($4 OR (SELECT f.must_run FROM inbox_failures AS f WHERE f.consumer = {owner $1} AND f.message_id = $2));
UPDATE inbox_stored SET must_run = TRUE WHERE seq = @inbox_held;

-- Returns the microseconds since a message's first failure, or no row if it has no failure record.
--
-- Arguments: $1 consumer, $2 message ID.
-- name: read_failing_duration
SELECT {now} - first_failed_at FROM inbox_failures WHERE consumer = $1 AND message_id = $2;

-- Counts a consumer's messages that were stored by Accept, have failed and await another delivery.
-- Running messages and the retry queue are not counted.
--
-- Arguments:
--   $1  consumer
--   $2  maximum number of rows to examine, applied separately to rows with and without an ordering
--       key
--
-- It examines only rows that have failed, at most $2 in total.
-- name: count_retrying
SELECT COUNT(*) FROM (
    SELECT rejections FROM inbox_stored FORCE INDEX (inbox_stored_failed) WHERE consumer = $1 AND state = 'accepted' AND last_error IS NOT NULL LIMIT $2
) AS o WHERE rejections > 0;

-- Counts, by topic, the messages that a consumer received from a broker and stored after they
-- failed or were blocked by their ordering key. Returns the topic, the number of messages in the
-- retry queue and the number of dead messages.
--
-- Arguments:
--   $1  consumer
--   $2  maximum number of rows to count, applied separately to the retry queue and to dead messages
-- name: count_by_topic
SELECT topic, COUNT(*) - COUNT(dead), COUNT(dead) FROM (
    (SELECT o.topic, NULL AS dead FROM inbox_stored AS o FORCE INDEX (inbox_stored_due) WHERE o.consumer = {retry_queue $1} AND NOT {any_topic o} LIMIT $2)
    UNION ALL
    (SELECT o.topic, 1 FROM inbox_stored AS o FORCE INDEX (inbox_stored_due)
     WHERE o.consumer = $1 AND o.state = 'dead' AND o.topic <> '' AND {from_broker o}
       AND (SELECT {same_message o} FROM inbox_messages AS m WHERE (m.consumer, m.message_id) = (o.consumer, o.message_id)) IS NOT TRUE LIMIT $2)
) AS found GROUP BY topic ORDER BY topic;

-- Overwrites a message in a retry queue with a later delivery of the same message ID, because the
-- producer may have corrected the message. The row is left unchanged in two cases:
--   - An operator has edited the message.
--   - The payload is the same and $8 is false. The new idempotency key is then provisional and must
--     not replace the stored key.
--
-- Arguments:
--   $1  queue name
--   $2  message ID
--   $3  topic
--   $4  payload
--   $5  metadata
--   $6  tenant
--   $7  idempotency key or NULL
--   $8  true if the idempotency key was computed after the application's middlewares ran, false if
--       it is provisional
--   $9  digest or NULL
-- name: replace_message
SET @inbox_payload = $4;
UPDATE inbox_stored AS o FORCE INDEX (inbox_stored_id)
SET topic = $3, payload = @inbox_payload, metadata = $5, tenant_id = $6, idempotency_key = $7, digest = $9
WHERE o.consumer = $1 AND o.message_id = $2 AND ($8 OR o.payload <> @inbox_payload) AND NOT ({edited o});
SET @inbox_payload = NULL;

-- Returns the ID and metadata of a queue's rows in a range of IDs. The range covers the IDs of the
-- form "ID#DIGEST" for one message.
--
-- Arguments: $1 queue name, $2 lowest ID, $3 ID after the range.
-- name: find_copies
SELECT message_id, metadata FROM inbox_stored FORCE INDEX (inbox_stored_id) WHERE consumer = $1 AND message_id >= $2 AND message_id < $3;

-- Returns the sequence number, state, payload and metadata of a stored message, unless it is processed
-- or canceled. It runs in the transaction of an intake.
--
-- Arguments: $1 consumer, $2 message ID.
-- name: find_unprocessed
SELECT seq, state, payload, metadata FROM inbox_stored FORCE INDEX (inbox_stored_id) WHERE consumer = $1 AND message_id = $2 AND state NOT IN ('processed', 'canceled');

-- Changes the message ID, the metadata and the error of a stored message. The caller runs lock_stored_row first.
-- It runs in the transaction of an intake.
--
-- Arguments: $1 sequence number, $2 message ID, $3 metadata, $4 error text or NULL.
-- name: relabel_stored_row
UPDATE inbox_stored AS o SET o.message_id = $2, o.metadata = $3, o.last_error = $4 WHERE o.seq = $1;

-- Deletes a stored message. The caller runs lock_stored_row first.
--
-- Arguments: $1 sequence number.
-- name: delete_stored_row
DELETE FROM inbox_stored WHERE seq = $1;

-- Gives a stored message another ID or digest. The caller runs lock_stored_row first.
--
-- Arguments: $1 sequence number, $2 message ID, $3 idempotency key or NULL, $4 metadata, $5 error text, $6 digest.
-- name: set_stored_identity
UPDATE inbox_stored
SET message_id = $2, idempotency_key = $3, metadata = $4, last_error = $5, digest = $6
WHERE seq = $1;

-- Returns pairs of a name and a number. The sum of the numbers changes whenever the current transaction writes,
-- also in a function or a trigger. Without a row, the number of writes is unknown.
--
-- It counts statements, because MySQL's counters of rows include the temporary tables of a query.
-- MySQL's performance_schema omits the counters of statements.
-- name: count_writes
SHOW SESSION STATUS WHERE Variable_name IN ('Com_insert', 'Com_insert_select', 'Com_replace', 'Com_replace_select',
    'Com_update', 'Com_update_multi', 'Com_delete', 'Com_delete_multi', 'Com_load');
