-- Statements of package forget, which deletes one consumer's inbox rows, for PostgreSQL.
--
-- Times are microseconds since the Unix epoch.

-- Returns the other transactions that have written to inbox_messages and have not ended. A running
-- handler's inbox row is invisible, so the store waits for these. A dialect whose list_rows_to_forget
-- waits for uncommitted rows does not need this statement.
-- name: list_writers
SELECT virtualtransaction FROM pg_catalog.pg_locks
WHERE locktype = 'relation' AND mode = 'RowExclusiveLock' AND granted AND relation = to_regclass('inbox_messages')
  AND database = (SELECT oid FROM pg_catalog.pg_database WHERE datname = current_database());

-- Returns the next inbox rows of a consumer by message ID, in any order. Columns:
--   - the message ID, state and record time
--   - 1 if the inbox row or the stored row has a lease that has not expired, and otherwise 0
--   - the sequence number of the message's processed or canceled stored row, or 0
--   - the sequence number of its row in the queue $4, or 0
--   - the tenant, idempotency key and digest
--
-- Arguments: $1 consumer, $2 message ID after which the page starts, $3 page size, $4 queue of the
-- originals of edits.
-- name: list_rows_to_forget
SELECT m.message_id, m.state::text, (extract(epoch FROM m.recorded_at) * 1000000)::bigint,
       CASE WHEN greatest(m.lease_until, o.lease_until) > statement_timestamp() THEN 1 ELSE 0 END,
       CASE WHEN o.state IN ('processed', 'canceled') THEN o.seq ELSE 0 END,
       coalesce((SELECT seq FROM inbox_stored WHERE consumer = $4::text AND message_id = m.message_id), 0),
       m.tenant_id, m.idempotency_key, m.digest
FROM (SELECT message_id, state, recorded_at, lease_until, tenant_id, idempotency_key, digest FROM inbox_messages
      WHERE consumer = $1::text AND message_id > $2::text ORDER BY message_id LIMIT $3::int) AS m
LEFT JOIN LATERAL (SELECT seq, state, lease_until FROM inbox_stored WHERE consumer = $1::text AND message_id = m.message_id OFFSET 0) AS o ON true;

-- Locks stored rows. Columns: the sequence number, and whether the row is canceled or erased.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: lock_rows_to_forget
SELECT o.seq, o.state = 'canceled' OR o.erased_at IS NOT NULL
FROM inbox_stored AS o WHERE o.seq = ANY (ARRAY(SELECT r::text::bigint FROM json_array_elements($1::text::json) AS r)) FOR UPDATE;

-- Deletes rows of inbox_stored.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: delete_stored_rows
DELETE FROM inbox_stored WHERE seq = ANY (ARRAY(SELECT r::text::bigint FROM json_array_elements($1::text::json) AS r));

-- Deletes the processed inbox rows of the listed messages. The conditions avoid =, so that the only
-- possible join is one index lookup per message.
--
-- Arguments: $1 JSON array of {consumer, id}, all with the same consumer.
-- name: delete_processed_inbox_rows
DELETE FROM inbox_messages AS m USING json_to_recordset($1::text::json) AS g(consumer text, id text)
WHERE m.consumer = ANY (ARRAY[g.consumer]) AND m.message_id BETWEEN g.id AND g.id AND (m.state = 'p') IS TRUE;
