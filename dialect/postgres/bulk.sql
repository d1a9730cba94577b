-- Statements that replay or give up a page of stored messages, for PostgreSQL. Most do for several rows
-- what the statement in their comment does for one.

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
-- message needs the inbox row in state 'a' (accepted) that insert_replayed_inbox_rows in dead.sql has inserted.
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
