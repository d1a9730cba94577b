-- Statements of package retention, which purges the inbox and measures the purge's lag, for PostgreSQL.
--
-- The statements that delete or lock a chunk, and those named find_oldest_…, follow the conventions at the
-- top of purge.sql. Times are microseconds since the Unix epoch.

-- Whether the stored row u is dead or in a retry queue.
-- part: unhandled
(u.state = 'dead' OR {is_retry_queue u.consumer})

-- True if no dead or retrying message needs the idempotency key of the inbox row h. It reads
-- inbox_stored_failed_key.
-- part: key_unneeded
(h.idempotency_key IS NULL OR (
    SELECT 1 FROM inbox_stored AS u
    WHERE {failed u} AND {other_id u} = ANY (ARRAY[false, true]) AND u.idempotency_key = h.idempotency_key
      AND ({unhandled} AND {last_segment {owner u.consumer}} = {last_segment h.consumer}
           AND NOT EXISTS (SELECT FROM inbox_messages AS m WHERE m.consumer = {owner u.consumer} AND m.message_id = u.message_id
                           AND {same_message u} OFFSET 0)) IS TRUE
    ORDER BY {other_id u} LIMIT 1) IS NULL)

-- Joins the rows o of the queue {1} to the deleted inbox rows m in $1. The conditions avoid =, so that the only
-- possible join is one index lookup per message.
-- part: of_gone
USING json_to_recordset($1::text::json) AS m(consumer text, id text, tenant_id text, idempotency_key text, digest bigint)
WHERE o.consumer = ANY (ARRAY[{1}]) AND o.message_id BETWEEN m.id AND m.id

-- Returns the current time.
-- name: read_clock
SELECT {purge_micros now()};

-- Deletes a chunk of processed inbox rows. Additional columns: consumer, message ID, tenant, idempotency
-- key, digest, had_success, hook_skipped.
--
-- A row is retained if a dead message or a message in a retry queue still needs it to be recognized
-- as a duplicate. There are two cases:
--   - That message has the row's idempotency key and no inbox row of its own. Consumer names are
--     compared without their service prefix. Tenants are not compared, because the message may have
--     been stored before a middleware set its tenant.
--   - That message has the row's message ID and is stored under the consumer's former name (see
--     not_stored_formerly in parts.sql).
-- name: purge_inbox_rows
WITH old AS MATERIALIZED (
    SELECT tableoid AS part, ctid AS place FROM inbox_messages AS h
    WHERE state = 'p' AND recorded_at >= {purge_cursor $3} AND recorded_at < {purge_time $1} AND {key_unneeded} AND {not_stored_formerly}
    ORDER BY recorded_at LIMIT $2::bigint FOR UPDATE SKIP LOCKED
)
{delete_old inbox_messages}
RETURNING {purge_micros m.recorded_at}, 0, m.consumer, m.message_id, m.tenant_id, m.idempotency_key, m.digest,
          m.had_success IS TRUE, m.hook_skipped IS TRUE;

-- Deletes the failure records, dead rows and stripped rows of messages whose inbox rows were just
-- deleted. Without the inbox row, a replay would handle such a message again. A different message with
-- the same ID stays. It runs after delete_retries, so a failure record stays with its remaining retry.
--
-- Arguments: $1 JSON array of {consumer, id, tenant_id, idempotency_key, digest}.
-- name: delete_related
WITH failed AS (
    DELETE FROM inbox_failures AS o {of_gone m.consumer}
      AND (SELECT count(*) FROM inbox_stored AS r WHERE r.consumer = {retry_queue o.consumer} AND r.message_id = o.message_id) = 0)
DELETE FROM inbox_stored AS o {of_gone m.consumer} AND (o.stripped OR (o.state = 'dead' AND {same_message o})) IS TRUE;

-- Locks the dead rows that delete_related has left, and returns their sequence numbers. It has the same
-- argument.
-- name: lock_remaining_dead
SELECT o.seq FROM json_to_recordset($1::text::json) AS m(consumer text, id text) CROSS JOIN LATERAL (
    SELECT s.seq FROM inbox_stored AS s, {by_index}
    WHERE s.consumer = m.consumer AND s.message_id BETWEEN m.id AND m.id AND (s.state = 'dead') IS TRUE
    ORDER BY s.message_id LIMIT 1 FOR UPDATE OF s) AS o;

-- Like delete_related, for the rows in retry queues.
-- name: delete_retries
DELETE FROM inbox_stored AS o {of_gone {retry_queue m.consumer}} AND {same_message o};

-- Returns the queue name, ID and metadata of the dead rows and the rows of retry queues that may
-- hold a message with another ID.
-- name: list_rows_with_other_id
SELECT consumer, message_id, metadata FROM inbox_stored AS u
WHERE {failed u} AND {other_id u} = ANY (ARRAY[true]) AND {unhandled} IS TRUE ORDER BY {other_id u}, idempotency_key;

-- Locks a chunk of finished rows of inbox_stored that are not stripped, for strip_stored_rows and
-- delete_expired. The additional column is 1 if the message is canceled or erased and has an inbox row.
--
-- Arguments: $4 sequence number of the cursor, $5 state.
-- name: lock_expired_stored
{lock_stored_where true};

-- Like lock_expired_stored, for the consumers in $6, a JSON array.
-- name: lock_expired_stored_of
{lock_stored_where {is_listed $6}};

-- part: lock_stored_where
SELECT {purge_micros o.finished_at}, o.seq, CASE WHEN o.state = 'canceled' OR o.erased_at IS NOT NULL THEN {inbox_rows} ELSE 0 END
FROM inbox_stored AS o
WHERE o.state = $5::text AND o.stripped = false AND (o.finished_at, o.seq) >= ({purge_cursor $3}, $4::bigint) AND o.finished_at < {purge_time $1} AND {1}
ORDER BY o.finished_at, o.seq LIMIT $2::bigint FOR UPDATE OF o SKIP LOCKED

-- Whether the consumer of the stored row o is in the JSON array {1}.
-- part: is_listed
({owner o.consumer} = ANY (ARRAY(SELECT json_array_elements_text({1}::text::json)))) IS TRUE

-- The number of inbox rows of the stored row o.
-- part: inbox_rows
(SELECT count(*) FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id)

-- Removes the content of rows that must keep recording a cancellation or an erasure. delete_related
-- deletes them.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: strip_stored_rows
UPDATE inbox_stored
SET payload = '', metadata = '{}', content_type = NULL, source = NULL, ordering_key = NULL, last_error = NULL, stripped = true
WHERE seq = ANY (ARRAY(SELECT r::text::bigint FROM json_array_elements($1::text::json) AS r));

-- Deletes rows of inbox_stored that lock_expired_stored has locked.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: delete_expired
DELETE FROM inbox_stored WHERE seq = ANY (ARRAY(SELECT r::text::bigint FROM json_array_elements($1::text::json) AS r));

-- Deletes a chunk of stripped rows that have no inbox row.
--
-- Arguments: $4 sequence number of the cursor, $5 state.
-- name: purge_stripped
WITH old AS MATERIALIZED (
    SELECT tableoid AS part, ctid AS place FROM inbox_stored AS o
    WHERE state = $5::text AND stripped = true AND (finished_at, seq) >= ({purge_cursor $3}, $4::bigint) AND finished_at < {purge_time $1}
      AND {inbox_rows} = 0
    ORDER BY finished_at, seq LIMIT $2::bigint FOR UPDATE SKIP LOCKED
)
{delete_old inbox_stored} RETURNING {purge_micros m.finished_at}, m.seq;

-- Deletes a chunk of failure records, by the time of the last failure.
-- name: purge_failures
WITH old AS MATERIALIZED (
    SELECT tableoid AS part, ctid AS place FROM inbox_failures WHERE last_failed_at >= {purge_cursor $3} AND last_failed_at < {purge_time $1}
    ORDER BY last_failed_at LIMIT $2::bigint FOR UPDATE SKIP LOCKED
)
{delete_old inbox_failures} RETURNING {purge_micros m.last_failed_at}, 0;

-- Returns the time of the oldest deletable inbox row. It examines 1,000 expired rows.
-- name: find_oldest_inbox_row
SELECT {purge_micros h.recorded_at} FROM (
    SELECT recorded_at, consumer, message_id, idempotency_key FROM inbox_messages
    WHERE state = 'p' AND recorded_at >= {purge_cursor $2} AND recorded_at < {purge_time $1} ORDER BY recorded_at LIMIT 1000) AS h
WHERE {key_unneeded} AND {not_stored_formerly} ORDER BY h.recorded_at LIMIT 1;

-- Returns the finish time of the oldest expired row of inbox_stored. Stripped rows are ignored.
--
-- Arguments: $3 state.
-- name: find_oldest_stored
SELECT {purge_micros finished_at} FROM inbox_stored
WHERE state = $3::text AND stripped = false AND finished_at >= {purge_cursor $2} AND finished_at < {purge_time $1}
ORDER BY finished_at LIMIT 1;

-- Like find_oldest_stored, for the consumers in $4, a JSON array. It examines 1,000 expired rows.
-- name: find_oldest_stored_of
SELECT {purge_micros o.finished_at} FROM (
    SELECT finished_at, consumer FROM inbox_stored
    WHERE state = $3::text AND stripped = false AND finished_at >= {purge_cursor $2} AND finished_at < {purge_time $1} ORDER BY finished_at LIMIT 1000) AS o
WHERE {is_listed $4} ORDER BY o.finished_at LIMIT 1;

-- Returns the time of the oldest expired failure record.
-- name: find_oldest_failure
SELECT {purge_micros last_failed_at} FROM inbox_failures WHERE last_failed_at >= {purge_cursor $2} AND last_failed_at < {purge_time $1}
ORDER BY last_failed_at LIMIT 1;

-- The remaining statements find the rows that earlier releases have stored without a digest.

-- Returns a page of dead rows in the order of their deaths. Columns: time of death, sequence number,
-- and whether the row lacks a digest.
--
-- Arguments: $1 time and $2 sequence number after which the page starts, $3 page size.
-- name: scan_dead
SELECT (extract(epoch FROM finished_at) * 1000000)::bigint, seq, digest IS NULL FROM inbox_stored
WHERE state = 'dead' AND stripped = false AND finished_at IS NOT NULL
  AND (finished_at, seq) > ('epoch'::timestamptz + $1::bigint * interval '1 microsecond', $2::bigint)
ORDER BY finished_at, seq LIMIT $3::int;

-- Returns a page of the rows of a retry queue. Columns: message ID, sequence number, and whether the
-- row lacks a digest.
--
-- Arguments: $1 queue name, $2 message ID after which the page starts, $3 page size.
-- name: scan_retries
SELECT message_id, seq, digest IS NULL FROM inbox_stored WHERE consumer = $1::text AND message_id > $2::text ORDER BY message_id LIMIT $3::int;

-- Locks those of the given rows that are dead or unclaimed, and returns their sequence numbers. It skips
-- the rows that another transaction has locked.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: lock_idle
SELECT seq FROM inbox_stored
WHERE seq = ANY (ARRAY(SELECT json_array_elements_text($1::text::json)::bigint)) AND (state IN ('dead', 'accepted')) IS TRUE FOR UPDATE SKIP LOCKED;
