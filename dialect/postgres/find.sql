-- Statements that look up a message by ID or idempotency key, for PostgreSQL. Times are
-- microseconds since the Unix epoch.
--
-- No index starts with the message ID. The statements therefore skip from one consumer or topic to
-- the next in an index that starts with that column, and look up the message for each.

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

-- Returns the consumer and message ID of each inbox row that has the given tenant and idempotency
-- key.
--
-- Arguments: $1 tenant, $2 idempotency key.
-- name: find_inbox_rows_by_key
SELECT k.consumer, found.message_id
FROM {consumers_of inbox_messages} AS k CROSS JOIN LATERAL (SELECT * FROM {row_by_key m.consumer = k.consumer AND m.tenant_id = $1::text AND m.idempotency_key BETWEEN $2::text AND $2::text}) AS found
ORDER BY 1;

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

-- Returns every outbox row with the given message ID, across all topics.
--
-- Columns: topic, message ID, state, sequence number, tenant, idempotency key, number of
-- rejections, last error, due time, finish time, lease expiry, current time and whether the row is erased.
--
-- Arguments: $1 message ID.
-- name: find_outbox_rows_by_id
SELECT o.topic, o.message_id, o.state, o.seq, o.tenant_id, coalesce(o.idempotency_key, ''), o.rejections, coalesce(o.last_error, ''),
       (extract(epoch FROM least(greatest(o.due_at, '0001-01-01'), '9999-12-31')) * 1000000)::bigint,
       (extract(epoch FROM o.finished_at) * 1000000)::bigint, (extract(epoch FROM o.lease_until) * 1000000)::bigint,
       (extract(epoch FROM statement_timestamp()) * 1000000)::bigint, o.erased_at IS NOT NULL
FROM {topics_by message_id FROM outbox_messages} AS k CROSS JOIN LATERAL (
    SELECT * FROM outbox_messages WHERE topic = k.topic AND message_id = $1::text OFFSET 0) AS o
ORDER BY 1, 4;

-- Returns the outbox row that has the given idempotency key, with the same columns as find_outbox_rows_by_id.
--
-- Arguments: $1 tenant, $2 idempotency key.
-- name: find_outbox_row_by_key
SELECT o.topic, o.message_id, o.state, o.seq, o.tenant_id, coalesce(o.idempotency_key, ''), o.rejections, coalesce(o.last_error, ''),
       (extract(epoch FROM least(greatest(o.due_at, '0001-01-01'), '9999-12-31')) * 1000000)::bigint,
       (extract(epoch FROM o.finished_at) * 1000000)::bigint, (extract(epoch FROM o.lease_until) * 1000000)::bigint,
       (extract(epoch FROM statement_timestamp()) * 1000000)::bigint, o.erased_at IS NOT NULL
FROM outbox_messages AS o WHERE o.tenant_id = $1::text AND o.idempotency_key = $2::text;
