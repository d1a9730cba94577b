-- Statements of package retries, which makes messages retrying or dead, and replays them, for PostgreSQL.
--
-- A failed message from a broker is stored in its consumer's retry queue: the rows of inbox_stored
-- whose consumer column is the consumer's name plus a fixed suffix. Storing it there creates no
-- deduplication record in inbox_messages. A redelivery from the broker is therefore handled
-- immediately, and if it succeeds, the stored copy is later skipped as a duplicate.
--
-- A message that was stored by Accept stays under the consumer's own name (the main queue) when it
-- fails.

-- Stores a failed message in a retry queue, due after the backoff. If the queue already has the
-- message ID, that row keeps its content and sequence number and gets the new error, failure count
-- and due time. Any lease on that row is revoked, so that the lease holder cannot delete it.
--
-- Arguments:
--   $1   retry queue name
--   $2   message ID
--   $3   topic
--   $4   payload
--   $5   metadata
--   $6   error text
--   $7   number of failed deliveries
--   $8   tenant
--   $9   idempotency key or NULL
--   $10  ordering key or NULL
--   $11  backoff in microseconds
--   $12  content type or NULL
--   $13  source or NULL
--   $14  occurrence time in microseconds since the Unix epoch, or NULL
--   $15  digest or NULL
--
-- The row usually exists, and an INSERT that conflicts would use up a sequence number.
-- name: upsert_retry
WITH updated AS (
    UPDATE inbox_stored
    SET state = 'accepted', lease_token = NULL, lease_owner = NULL, lease_until = NULL,
        last_error = $6::text, rejections = $7::int, due_at = now() + $11::bigint * interval '1 microsecond'
    WHERE consumer = $1::text AND message_id = $2::text
    RETURNING seq
)
INSERT INTO inbox_stored (consumer, message_id, topic, payload, metadata, last_error, rejections, tenant_id, idempotency_key,
                          ordering_key, due_at, content_type, source, occurred_at, digest)
SELECT $1::text, $2::text, $3::text, $4::bytea, $5::text, $6::text, $7::int, $8::text, $9::text,
       $10::text, now() + $11::bigint * interval '1 microsecond', $12::text, $13::text,
       timestamptz 'epoch' + $14::bigint * interval '1 microsecond', CAST($15 AS bigint)
WHERE NOT EXISTS (SELECT FROM updated)
ON CONFLICT (consumer, message_id) DO UPDATE
SET state = 'accepted', lease_token = NULL, lease_owner = NULL, lease_until = NULL,
    last_error = excluded.last_error, rejections = excluded.rejections, due_at = excluded.due_at;

-- Ends the leases of stored messages whose deliveries have failed, and makes each due after its backoff.
-- Returns the sequence numbers of the rows whose lease tokens were still current.
--
-- Arguments: $1 JSON array of {seq, lease_token, error, failures, delay, must_run}. failures is the number
-- of failed deliveries, and delay the backoff in microseconds. must_run is 1 to set that flag, and otherwise 0.
-- name: back_off_claimed
WITH g AS MATERIALIZED (
    SELECT * FROM json_to_recordset($1::text::json) AS l(seq bigint, lease_token text, error text, failures int, delay bigint, must_run int)
)
UPDATE inbox_stored AS o
SET state = 'accepted', lease_token = NULL, lease_owner = NULL, lease_until = NULL, last_error = g.error, rejections = g.failures,
    due_at = now() + g.delay * interval '1 microsecond', must_run = o.must_run OR g.must_run = 1
FROM g
WHERE o.seq = ANY (ARRAY(SELECT seq FROM g)) AND o.seq = g.seq AND o.lease_token = g.lease_token AND o.state = 'leased'
RETURNING o.seq;

-- Stores a message in a retry queue, behind the unfinished messages of its ordering key. It changes
-- nothing if the queue already has the message ID.
--
-- Arguments:
--   $1  retry queue name
--   $2  message ID
--   $3  topic
--   $4  payload
--   $5  metadata
--   $6  tenant
--   $7  idempotency key or NULL
--   $8  ordering key
--   $9  digest or NULL
-- name: insert_blocked
INSERT INTO inbox_stored (consumer, message_id, topic, payload, metadata, tenant_id, idempotency_key, ordering_key, digest)
VALUES ($1::text, $2::text, $3::text, $4::bytea, $5::text, $6::text, $7::text, $8::text, CAST($9 AS bigint))
ON CONFLICT (consumer, message_id) DO NOTHING;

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

-- Marks an accepted message as dead and returns its sequence number. It returns no row if the lease
-- token is no longer current. It also deletes the message's inbox row, so that a replay or a new
-- Accept of the message is not treated as a duplicate.
--
-- Arguments: $1 sequence number, $2 lease token, $3 error text, $4 number of failed deliveries.
-- name: mark_claimed_dead
WITH buried AS (
    UPDATE inbox_stored
    SET state = 'dead', must_run = true, finished_at = now(), last_error = $3::text, rejections = $4::int, lease_token = NULL, lease_owner = NULL, lease_until = NULL,
        expired_leases = NULL, first_expired_at = NULL, last_expired_at = NULL
    WHERE seq = $1::bigint AND lease_token = $2::text AND state = 'leased'
    RETURNING seq, consumer, message_id
), forgotten AS (
    DELETE FROM inbox_messages
    WHERE consumer = (SELECT consumer FROM buried) AND message_id = (SELECT message_id FROM buried) AND state = 'a'
)
SELECT seq FROM buried;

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

-- The remaining statements replay or give up a page of stored messages. Most do for several rows what the
-- statement in their comment does for one.

-- Expands $1, a JSON array of objects, into the table g. Each statement documents its fields.
-- part: records
ROWS FROM (json_to_recordset($1::text::json) AS (seq bigint, keyed int, broker int, metadata text))
    WITH ORDINALITY AS g(seq, keyed, broker, metadata, place)

-- Joins the row o of inbox_stored whose sequence number is g.seq.
-- part: record
CROSS JOIN LATERAL (
    SELECT s.tableoid AS part, s.ctid AS location, s.seq, s.consumer AS queue, {owner s.consumer} AS consumer, s.message_id,
           s.tenant_id, s.idempotency_key
    FROM inbox_stored AS s WHERE s.seq = g.seq OFFSET 0) AS o

-- Like find_inbox_row. Returns each row's sequence number, the state of the inbox row with its message ID, and
-- the state of the inbox row with its idempotency key. A state is NULL if there is no such row. The last
-- column reports whether the consumer's other queue has a row with the ID.
--
-- Arguments: $1 JSON array of {seq, keyed}. The row's idempotency key counts only if keyed is 1.
-- name: read_inbox_states_of_stored
SELECT o.seq, (SELECT state::text FROM {row_by_id m.consumer = o.consumer AND m.message_id BETWEEN o.message_id AND o.message_id}),
       CASE WHEN g.keyed = 1 THEN (SELECT state::text FROM {row_by_key m.consumer = o.consumer AND m.tenant_id = o.tenant_id
                                                           AND m.idempotency_key BETWEEN o.idempotency_key AND o.idempotency_key}) END,
       EXISTS (SELECT FROM {stored_by_id s.consumer = {other_queue o.queue} AND s.message_id BETWEEN o.message_id AND o.message_id})
FROM {records} {record};

-- Like insert_inbox_row. Inserts an inbox row for each stored row in the given order, unless there is a
-- conflict. Returns the consumer and message ID of each inserted row.
--
-- Arguments: $1 JSON array of {seq, keyed}. The inbox row gets the idempotency key only if keyed is 1.
-- name: insert_inbox_rows_of_stored
INSERT INTO inbox_messages (consumer, message_id, tenant_id, idempotency_key)
SELECT o.consumer, o.message_id, o.tenant_id, CASE WHEN g.keyed = 1 THEN o.idempotency_key END FROM {records} {record}
ORDER BY g.place
ON CONFLICT DO NOTHING
RETURNING consumer, message_id;

-- Like delete_inbox_row. Deletes the inbox rows of stored messages.
--
-- Arguments: $1 JSON array of {seq}.
-- name: delete_inbox_rows_of_stored
WITH found AS MATERIALIZED (SELECT o.consumer, o.message_id FROM {records} {record})
DELETE FROM inbox_messages AS m USING found WHERE m.consumer = ANY (ARRAY[found.consumer]) AND m.message_id = found.message_id;

-- Like update_stored_row with the state 'dead'. Moves the rows to their consumers' main queues.
--
-- Arguments:
--   $1  JSON array of {seq, metadata}; a row keeps its metadata if that field is missing
--   $2  error text for a row that has none
--
-- The UPDATE finds rows by physical location. The locks of lock_stored_rows keep these locations valid.
-- name: mark_stored_rows_dead
WITH found AS MATERIALIZED (SELECT o.part, o.location, o.consumer, g.metadata FROM {records} {record})
UPDATE inbox_stored AS d
SET consumer = found.consumer, state = 'dead', metadata = coalesce(found.metadata, d.metadata), last_error = coalesce(nullif(d.last_error, ''), $2::text),
    must_run = true, due_at = now(), finished_at = now(), lease_token = NULL, lease_owner = NULL, lease_until = NULL,
    expired_leases = NULL, first_expired_at = NULL, last_expired_at = NULL
FROM found WHERE d.ctid = found.location AND d.tableoid = found.part;

-- Makes dead messages pending again and due immediately, with their attempt counts reset. The rows get
-- new sequence numbers in the given order, so each is delivered after the other messages with its
-- ordering key. Returns the new number and the queue of each changed row.
--
-- It sets must_run.
--
-- A message from a broker moves to the retry queue, unless that queue has a row with its ID. Any other
-- message needs the inbox row in state 'a' (accepted) that insert_replayed_inbox_rows has inserted.
--
-- Arguments: $1 JSON array of {seq, broker}, in sequence order. broker is 1 or 0.
--
-- The UPDATE finds rows by physical location. The locks of lock_stored_rows keep these locations valid.
-- name: replay_stored_rows
WITH numbered AS MATERIALIZED (
    SELECT d.*, nextval((SELECT pg_get_serial_sequence('inbox_stored', 'seq'))::regclass) AS number
    FROM (SELECT o.part, o.location, CASE WHEN g.broker = 1 THEN {retry_queue o.consumer} ELSE o.consumer END AS queue FROM {records} {record}
          WHERE CASE WHEN g.broker = 1
                     THEN NOT EXISTS (SELECT FROM {stored_by_id s.consumer = {retry_queue o.consumer} AND s.message_id BETWEEN o.message_id AND o.message_id})
                     ELSE (SELECT state FROM {row_by_id m.consumer = o.consumer AND m.message_id BETWEEN o.message_id AND o.message_id}) = 'a' END
          ORDER BY g.place) AS d
)
UPDATE inbox_stored AS o
SET seq = n.number, consumer = n.queue, state = 'accepted', due_at = now(), attempt = 0, rejections = 0, finished_at = NULL, must_run = true
FROM numbered AS n
WHERE o.ctid = n.location AND o.tableoid = n.part
RETURNING o.seq, o.consumer;

-- Like delete_failure_count. Deletes the failure records of stored messages.
--
-- Arguments: $1 JSON array of {seq}.
-- name: delete_failure_counts_of_stored
WITH found AS MATERIALIZED (SELECT o.consumer, o.message_id FROM {records} {record})
DELETE FROM inbox_failures AS f USING found WHERE f.consumer = ANY (ARRAY[found.consumer]) AND f.message_id = found.message_id;
