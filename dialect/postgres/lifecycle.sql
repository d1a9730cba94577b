-- Statements that read stored messages and change their state in place, for PostgreSQL. A queue name is a
-- value of the consumer column: either a consumer or its retry queue.

-- Returns the sequence number and state of a stored message, or no row if there is none.
--
-- Arguments: $1 queue name, $2 message ID.
-- name: find_stored_row
SELECT seq, state FROM inbox_stored WHERE consumer = $1::text AND message_id = $2::text;

-- Returns a stored message without locking it.
--
-- Columns: those of lock_stored_row, the payload, and the due time in microseconds since the Unix epoch.
--
-- Arguments: $1 sequence number.
-- name: read_stored_row
SELECT consumer, message_id, state, tenant_id, coalesce(idempotency_key, ''), metadata, last_error, rejections, coalesce(digest, 0),
       payload, (extract(epoch FROM least(greatest(due_at, '0001-01-01'), '9999-12-31')) * 1000000)::bigint
FROM inbox_stored WHERE seq = $1::bigint;

-- Returns a row if a message that was claimed from a retry queue still has that lease. Otherwise the
-- library skips the retry. Another delivery may have taken over and made the message dead. It may also
-- have processed the message, and a purge may then have deleted both the retry and the deduplication
-- record. The check runs after insert_inbox_row has inserted a new inbox row.
--
-- Arguments: $1 consumer, $2 message ID, $3 sequence number, $4 lease token.
--
-- At Repeatable Read and Serializable, a snapshot taken before the purge still shows the deleted retry.
-- The statement therefore also counts the message's inbox rows. Such a snapshot shows two: the purged row
-- and the row that insert_inbox_row inserted. The statement then returns no row. This check misses the
-- purge only if the snapshot predates the purged inbox row, which requires a transaction that has been
-- open for longer than the retention.
--
-- At Serializable, counting the inbox rows would cause serialization failures with concurrent
-- deliveries. The count is therefore skipped if the retry's row version has not been updated or
-- deleted, which means that xmax is 0 or equals xmin. A claim or renewal locks the row before
-- updating it, which leaves xmax = xmin on the new version.
-- name: is_retry_leased
SELECT 1 FROM (SELECT o.message_id, o.lease_token, o.xmax = '0'::xid OR o.xmax = o.xmin AS unchanged FROM inbox_stored AS o, {by_index}
               WHERE o.seq BETWEEN $3::bigint AND $3::bigint ORDER BY o.seq LIMIT 1) AS retry
WHERE message_id = $2::text AND lease_token = $4::text AND CASE WHEN unchanged THEN true ELSE (
    SELECT count(*) FROM (SELECT FROM inbox_messages, {by_index}
                          WHERE consumer = $1::text AND message_id BETWEEN $2::text AND $2::text ORDER BY message_id LIMIT 2) AS m) = 1 END;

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
SELECT consumer, message_id, state, tenant_id, coalesce(idempotency_key, ''), metadata, last_error, rejections, coalesce(digest, 0)
FROM inbox_stored
WHERE seq = $1::bigint AND (lease_token = $2::text OR $2::text = '' AND (state <> 'leased' OR lease_until < now()))
FOR UPDATE;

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
UPDATE inbox_stored
SET consumer = $2::text, state = $3::text, tenant_id = $4::text, idempotency_key = $5::text, metadata = $6::text,
    last_error = $7::text, rejections = $8::int, due_at = now() + $9::bigint * interval '1 microsecond',
    finished_at = CASE WHEN $3::text = 'dead' THEN now() END, lease_token = NULL, lease_owner = NULL, lease_until = NULL,
    digest = CAST($10 AS bigint), must_run = must_run OR $3::text = 'dead',
    expired_leases = CASE WHEN $3::text <> 'dead' THEN expired_leases END,
    first_expired_at = CASE WHEN $3::text <> 'dead' THEN first_expired_at END,
    last_expired_at = CASE WHEN $3::text <> 'dead' THEN last_expired_at END
WHERE seq = $1::bigint;

-- Sets must_run in a stored message's row, if the argument or the message's failure record says so.
--
-- Arguments: $1 queue name, $2 message ID, $3 the lease token that the row must have, or '' for any,
-- $4 whether the message is known to need the flag.
-- name: set_must_run
UPDATE inbox_stored SET must_run = true
WHERE consumer = $1::text AND message_id = $2::text AND NOT must_run AND ($3::text = '' OR lease_token = $3::text)
  AND ($4::boolean OR (SELECT f.must_run FROM inbox_failures AS f WHERE f.consumer = {owner $1::text} AND f.message_id = $2::text));

-- Returns the microseconds since a message's first failure, or no row if it has no failure record.
--
-- Arguments: $1 consumer, $2 message ID.
-- name: read_failing_duration
SELECT (extract(epoch FROM now() - first_failed_at) * 1000000)::bigint FROM inbox_failures WHERE consumer = $1::text AND message_id = $2::text;

-- Counts a consumer's messages that were stored by Accept, have failed and await another delivery.
-- Running messages and the retry queue are not counted.
--
-- Arguments:
--   $1  consumer
--   $2  maximum number of rows to examine, applied separately to rows with and without an ordering
--       key
-- name: count_retrying
SELECT count(*) FROM (
    SELECT rejections FROM inbox_stored AS o WHERE consumer = $1::text AND state BETWEEN 'accepted' AND 'accepted' AND {failed o}
    ORDER BY state, seq LIMIT $2::int) AS o
WHERE rejections > 0;

-- Counts, by topic, the messages that a consumer received from a broker and stored after they
-- failed or were blocked by their ordering key. Returns the topic, the number of messages in the
-- retry queue and the number of dead messages.
--
-- Arguments:
--   $1  consumer
--   $2  maximum number of rows to examine, applied separately to the retry queue and to dead messages
-- name: count_by_topic
{by_topic o.state BETWEEN 'dead' AND 'dead' AND {failed o} ORDER BY o.state, o.seq};

-- {1} selects and orders the dead rows.
-- part: by_topic
SELECT topic, count(*) - sum(dead), sum(dead) FROM (
    SELECT o.topic, 0 AS dead FROM (SELECT topic, metadata FROM inbox_stored WHERE consumer = {retry_queue $1::text} LIMIT $2::int) AS o
    WHERE NOT {any_topic o}
    UNION ALL
    SELECT o.topic, 1 FROM (SELECT consumer, message_id, tenant_id, idempotency_key, digest, topic, metadata
                            FROM inbox_stored AS o WHERE o.consumer = $1::text AND {1} LIMIT $2::int) AS o
    WHERE o.topic <> '' AND {from_broker o}
      AND NOT EXISTS (SELECT FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id AND {same_message o} OFFSET 0)
) AS found GROUP BY topic ORDER BY topic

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
UPDATE inbox_stored AS o
SET topic = $3::text, payload = $4::bytea, metadata = $5::text, tenant_id = $6::text, idempotency_key = $7::text, digest = CAST($9 AS bigint)
WHERE o.consumer = $1::text AND o.message_id = $2::text AND ($8::boolean OR o.payload <> $4::bytea) AND NOT ({edited o});

-- Returns the ID and metadata of a queue's rows in a range of IDs. The range covers the IDs of the
-- form "ID#DIGEST" for one message.
--
-- Arguments: $1 queue name, $2 lowest ID, $3 ID after the range.
-- name: find_copies
SELECT message_id, metadata FROM inbox_stored WHERE consumer = $1::text AND message_id >= $2::text AND message_id < $3::text;

-- Returns the sequence number, state, payload and metadata of a stored message, unless it is processed
-- or canceled. It runs in the transaction of an intake.
--
-- Arguments: $1 consumer, $2 message ID.
-- name: find_unprocessed
SELECT seq, state, payload, metadata FROM {stored_by_id s.consumer = $1::text AND s.message_id BETWEEN $2::text AND $2::text}
WHERE state NOT IN ('processed', 'canceled');

-- Changes the message ID, the metadata and the error of a stored message. The caller runs lock_stored_row
-- first. It runs in the transaction of an intake.
--
-- Arguments: $1 sequence number, $2 message ID, $3 metadata, $4 error text or NULL.
-- name: relabel_stored_row
UPDATE inbox_stored SET message_id = $2::text, metadata = $3::text, last_error = $4::text WHERE seq = $1::bigint;

-- Deletes a stored message. The caller runs lock_stored_row first.
--
-- Arguments: $1 sequence number.
-- name: delete_stored_row
DELETE FROM inbox_stored WHERE seq = $1::bigint;

-- Gives a stored message another ID or digest. The caller runs lock_stored_row first.
--
-- Arguments: $1 sequence number, $2 message ID, $3 idempotency key or NULL, $4 metadata, $5 error text, $6
-- digest.
-- name: set_stored_identity
UPDATE inbox_stored
SET message_id = $2::text, idempotency_key = $3::text, metadata = $4::text, last_error = $5::text, digest = CAST($6 AS bigint)
WHERE seq = $1::bigint;

-- Returns pairs of a name and a number. The sum of the numbers changes whenever the current transaction writes,
-- also in a function or a trigger. Without a row, the number of writes is unknown.
--
-- A write locks its table in a stronger mode than a read does, so the locks name the tables whose counters
-- can change. The number of locks covers writes that have no counter, such as TRUNCATE.
-- name: count_writes
SELECT 'writes'::text,
       (count(*) + coalesce(sum(pg_stat_get_xact_tuples_inserted(relation) + pg_stat_get_xact_tuples_updated(relation)
                                + pg_stat_get_xact_tuples_deleted(relation)), 0))::bigint
FROM pg_catalog.pg_locks
WHERE pid = pg_backend_pid() AND locktype = 'relation' AND mode NOT IN ('AccessShareLock', 'RowShareLock')
HAVING current_setting('track_counts')::boolean;
