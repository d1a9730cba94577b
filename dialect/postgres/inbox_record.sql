-- Statements of package record, which reads and changes single rows of inbox_stored, for PostgreSQL.
--
-- A queue name is a value of the consumer column: either a consumer or its retry queue. Times are
-- microseconds since the Unix epoch.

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

-- Sets must_run in a stored message's row, if the argument or the message's failure record says so.
--
-- Arguments: $1 queue name, $2 message ID, $3 whether the message is known to need the flag.
-- name: set_must_run
UPDATE inbox_stored SET must_run = true
WHERE consumer = $1::text AND message_id = $2::text AND NOT must_run
  AND ($3::boolean OR (SELECT f.must_run FROM inbox_failures AS f WHERE f.consumer = {owner $1::text} AND f.message_id = $2::text));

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

-- Like lock_stored_row without a lease token. Returns the rows in sequence order, with the sequence
-- number as an extra first column. The lock timeout applies to the rest of the transaction.
--
-- Arguments: $1 JSON array of sequence numbers, $2 lock wait timeout, such as '5000ms'.
-- name: lock_stored_rows
WITH bound AS MATERIALIZED (
    SELECT {limit_lock_wait $2}
)
SELECT o.seq, o.consumer, o.message_id, o.state, o.tenant_id, coalesce(o.idempotency_key, ''), o.metadata, o.last_error, o.rejections,
       coalesce(o.digest, 0)
FROM inbox_stored AS o, bound
WHERE o.seq = ANY (ARRAY(SELECT r::text::bigint FROM json_array_elements($1::text::json) AS r))
  AND (o.state <> 'leased' OR o.lease_until < now()) IS TRUE
ORDER BY o.seq FOR UPDATE OF o;

-- Removes a message's ordering key if it is the key of a paused backlog.
--
-- Arguments: $1 retry queue name, $2 message ID, $3 prefix of such keys.
-- name: leave_backlog
UPDATE inbox_stored SET ordering_key = NULL
WHERE consumer = $1::text AND message_id = $2::text AND left(ordering_key, length($3::text)) = $3::text;

-- Deletes a message's row from one queue of inbox_stored, regardless of the row's state.
--
-- Arguments: $1 queue name, $2 message ID.
-- name: delete_stored_row_by_id
DELETE FROM inbox_stored WHERE consumer = $1 AND message_id = $2;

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

-- Deletes dead messages and returns the consumer of each.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: discard_dead
DELETE FROM inbox_stored AS o
WHERE o.seq = ANY (ARRAY(SELECT r::text::bigint FROM json_array_elements($1::text::json) AS r)) AND (o.state = 'dead') IS TRUE
RETURNING o.consumer;

-- Finds messages with the given tenant and idempotency key that are dead or in a retry queue.
-- Returns the queue name and message ID of up to 100 of them.
--
-- Arguments:
--   $1  tenant
--   $2  idempotency key
--   $3  number of rows to examine
--   $4  suffix of retry queue names
--
-- The search is limited to $3 rows with the key.
-- name: find_stored_rows_by_key
SELECT consumer, message_id FROM (
    SELECT o.* FROM unnest(ARRAY[false, true]) AS c(copy) CROSS JOIN LATERAL (
        SELECT * FROM inbox_stored AS o
        WHERE {failed o} AND {other_id o} = c.copy AND o.idempotency_key BETWEEN $2::text AND $2::text ORDER BY o.idempotency_key LIMIT $3::int) AS o) AS o
WHERE tenant_id = $1::text AND (state = 'dead' OR right(consumer, length($4::text)) = $4::text AND finished_at IS NULL)
ORDER BY seq LIMIT 100;

-- The next two statements supply the digests of rows that earlier releases have stored.

-- Returns the queue name, message ID, payload and metadata of a row that has content but no digest.
--
-- Arguments: $1 sequence number.
-- name: read_content_without_digest
SELECT consumer, message_id, payload, metadata FROM inbox_stored WHERE seq = $1::bigint AND (digest IS NULL AND erased_at IS NULL AND NOT stripped) IS TRUE;

-- Sets the digest of a locked row.
--
-- Arguments: $1 sequence number, $2 digest.
-- name: set_digest
UPDATE inbox_stored SET digest = CAST($2 AS bigint) WHERE seq = $1::bigint;
