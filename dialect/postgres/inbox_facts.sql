-- Statements of package facts, which looks up a message by its ID, for PostgreSQL.
--
-- No index starts with the message ID. The statements therefore skip from one consumer to the next in an
-- index that starts with that column, and look up the message for each. Times are microseconds since the
-- Unix epoch.

-- Returns every inbox record of a message ID, across all consumers. The first column is the kind of
-- record: 'taken' for inbox_messages, 'stored' for inbox_stored, or 'failed' for inbox_failures.
--
-- Columns: kind, consumer or queue name, state, sequence number, topic, tenant, idempotency key,
-- number of failed deliveries, last error, record time, finish time, lease expiry, current time,
-- whether the row is erased, whether it is stripped, and its digest or 0.
-- The record time is recorded_at for 'taken', due_at for 'stored' and last_failed_at for 'failed'.
--
-- Arguments: $1 message ID.
-- name: find_message
SELECT 'taken', m.consumer, m.state::text, 0::bigint, '', m.tenant_id, coalesce(m.idempotency_key, ''), 0, '',
       (extract(epoch FROM m.recorded_at) * 1000000)::bigint, NULL::bigint, (extract(epoch FROM m.lease_until) * 1000000)::bigint,
       (extract(epoch FROM statement_timestamp()) * 1000000)::bigint, false, false, coalesce(m.digest, 0)
FROM {consumers_of inbox_messages} AS k CROSS JOIN LATERAL (
    SELECT * FROM inbox_messages WHERE consumer = k.consumer AND message_id = $1::text OFFSET 0) AS m
UNION ALL
SELECT 'stored', o.consumer, o.state, o.seq, o.topic, o.tenant_id, coalesce(o.idempotency_key, ''), o.rejections, coalesce(o.last_error, ''),
       (extract(epoch FROM least(greatest(o.due_at, '0001-01-01'), '9999-12-31')) * 1000000)::bigint,
       (extract(epoch FROM o.finished_at) * 1000000)::bigint, (extract(epoch FROM o.lease_until) * 1000000)::bigint,
       (extract(epoch FROM statement_timestamp()) * 1000000)::bigint, o.erased_at IS NOT NULL, o.stripped, coalesce(o.digest, 0)
FROM {consumers_of inbox_stored} AS k CROSS JOIN LATERAL (
    SELECT * FROM inbox_stored WHERE consumer = k.consumer AND message_id = $1::text OFFSET 0) AS o
UNION ALL
SELECT 'failed', f.consumer, '', 0::bigint, f.topic, '', '', f.attempts, f.last_error,
       (extract(epoch FROM f.last_failed_at) * 1000000)::bigint, NULL::bigint, NULL::bigint, (extract(epoch FROM statement_timestamp()) * 1000000)::bigint, false, false, 0
FROM {consumers_of inbox_failures} AS k CROSS JOIN LATERAL (
    SELECT * FROM inbox_failures WHERE consumer = k.consumer AND message_id = $1::text OFFSET 0) AS f
ORDER BY 2, 4;

-- Like find_message for several IDs. The message ID is an extra last column.
--
-- Arguments: $1 JSON array of distinct message IDs.
-- name: find_messages
SELECT 'taken', m.consumer, m.state::text, 0::bigint, '', m.tenant_id, coalesce(m.idempotency_key, ''), 0, '',
       (extract(epoch FROM m.recorded_at) * 1000000)::bigint, NULL::bigint, (extract(epoch FROM m.lease_until) * 1000000)::bigint,
       (extract(epoch FROM statement_timestamp()) * 1000000)::bigint, false, false, coalesce(m.digest, 0), m.message_id
FROM {consumers_of inbox_messages} AS k CROSS JOIN json_array_elements_text($1::text::json) AS g(id) CROSS JOIN LATERAL (
    SELECT * FROM inbox_messages WHERE consumer = k.consumer AND message_id = g.id OFFSET 0) AS m
UNION ALL
SELECT 'stored', o.consumer, o.state, o.seq, o.topic, o.tenant_id, coalesce(o.idempotency_key, ''), o.rejections, coalesce(o.last_error, ''),
       (extract(epoch FROM least(greatest(o.due_at, '0001-01-01'), '9999-12-31')) * 1000000)::bigint,
       (extract(epoch FROM o.finished_at) * 1000000)::bigint, (extract(epoch FROM o.lease_until) * 1000000)::bigint,
       (extract(epoch FROM statement_timestamp()) * 1000000)::bigint, o.erased_at IS NOT NULL, o.stripped, coalesce(o.digest, 0),
       o.message_id
FROM {consumers_of inbox_stored} AS k CROSS JOIN json_array_elements_text($1::text::json) AS g(id) CROSS JOIN LATERAL (
    SELECT * FROM inbox_stored WHERE consumer = k.consumer AND message_id = g.id OFFSET 0) AS o
UNION ALL
SELECT 'failed', f.consumer, '', 0::bigint, f.topic, '', '', f.attempts, f.last_error,
       (extract(epoch FROM f.last_failed_at) * 1000000)::bigint, NULL::bigint, NULL::bigint, (extract(epoch FROM statement_timestamp()) * 1000000)::bigint, false, false, 0,
       f.message_id
FROM {consumers_of inbox_failures} AS k CROSS JOIN json_array_elements_text($1::text::json) AS g(id) CROSS JOIN LATERAL (
    SELECT * FROM inbox_failures WHERE consumer = k.consumer AND message_id = g.id OFFSET 0) AS f
ORDER BY 2, 4;

-- Returns the names of the queues that have a row with a "reused-" ID.
-- name: list_reused_queues
SELECT k.consumer FROM {consumers_of inbox_stored} AS k CROSS JOIN LATERAL (
    SELECT FROM inbox_stored WHERE consumer = k.consumer AND {is_reused} ORDER BY message_id LIMIT 1) AS o;

-- part: is_reused
message_id >= 'reused-0' AND message_id < 'reused-W'

-- Returns the "reused-" rows of one message in a queue. Columns: the row's ID, idempotency key and
-- payload. The first query reads the message's range of IDs, and returns only the ID. The second
-- returns candidates among the rows in row format 3, which have no such range.
--
-- Arguments:
--   $1  queue name
--   $2  lowest ID of the message's range
--   $3  ID after that range
--   $4  maximum number of rows to return from that range
--   $5  text that a candidate's metadata contains
--   $6  number of rows to examine for candidates
-- name: find_reused
(SELECT message_id, '', NULL::bytea FROM inbox_stored
 WHERE consumer = $1::text AND message_id >= $2::text AND message_id < $3::text ORDER BY message_id LIMIT $4::int)
UNION ALL
SELECT message_id, coalesce(idempotency_key, ''), payload FROM (
    SELECT message_id, idempotency_key, payload, metadata FROM inbox_stored
    WHERE consumer = $1::text AND {is_reused} ORDER BY message_id LIMIT $6::int) AS o
WHERE (message_id < $2::text OR message_id >= $3::text) AND strpos(metadata, $5::text) > 0;
