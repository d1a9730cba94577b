-- Statements that change the state of a stored message in place, for PostgreSQL. See inboxstore/lifecycle.go.
-- Durations are in microseconds.

-- The number and state of a message's row. $1 queue, $2 message id.
-- name: find_record
SELECT seq, state FROM inbox_stored WHERE consumer = $1::text AND message_id = $2::text;

-- Returns a row if a claimed retry is still stored. It runs after begin. $1 consumer, $2 message id, $3 number.
-- Above Read Committed, a snapshot that predates a purge shows the purged inbox row beside the staged row.
-- A snapshot that also predates the inbox row does not, but such a transaction has been open for the whole retention.
-- At Serializable, the count conflicts with other deliveries, so it is skipped if this row version was not updated or deleted.
-- A claim or renewal locks the row before updating it, so the new version has xmax = xmin.
-- name: retry_exists
SELECT 1 FROM inbox_stored
WHERE seq = $3::bigint AND message_id = $2::text
  AND CASE WHEN xmax = '0'::xid OR xmax = xmin THEN true
           ELSE (SELECT count(*) FROM inbox_messages WHERE consumer = $1::text AND message_id = $2::text) = 1 END;

-- Locks and returns a row. $1 number, $2 receipt of the caller's lease, or '' to require that the row has no valid lease.
-- name: lock_record
SELECT consumer, message_id, state, tenant_id, coalesce(idempotency_key, ''), metadata, last_error, rejections FROM inbox_stored
WHERE seq = $1::bigint AND (receipt = $2::text OR $2::text = '' AND (state <> 'leased' OR lease_until < now()))
FOR UPDATE;

-- Updates a locked row and ends its lease. $1 number, $2 queue, $3 'accepted' or 'dead', $4 tenant, $5 idempotency key or NULL,
-- $6 metadata, $7 error, $8 failed deliveries, $9 delay.
-- name: update_record
UPDATE inbox_stored
SET consumer = $2::text, state = $3::text, tenant_id = $4::text, idempotency_key = $5::text, metadata = $6::text,
    last_error = $7::text, rejections = $8::int, due_at = now() + $9::bigint * interval '1 microsecond',
    finished_at = CASE WHEN $3::text = 'dead' THEN now() END, receipt = NULL, lease_owner = NULL, lease_until = NULL
WHERE seq = $1::bigint;

-- Moves a locked dead row to the end of a queue. $1 queue, $2 message id, $3 number.
-- It changes nothing if the queue already has the message.
-- name: requeue_record
UPDATE inbox_stored
SET seq = nextval(pg_get_serial_sequence('inbox_stored', 'seq')::regclass), consumer = $1::text, state = 'accepted',
    due_at = now(), attempt = 0, rejections = 0, finished_at = NULL
WHERE seq = $3::bigint AND NOT EXISTS (SELECT FROM inbox_stored AS r WHERE r.consumer = $1::text AND r.message_id = $2::text);

-- The time since the first failure of a message. $1 consumer, $2 message id.
-- name: failing_for
SELECT (extract(epoch FROM now() - first_failed_at) * 1000000)::bigint FROM inbox_failures WHERE consumer = $1::text AND message_id = $2::text;

-- The number of accepted messages that wait for a retry. $1 consumer, $2 rows to examine, with and without an ordering key.
-- name: count_retrying
SELECT count(*) FROM (
    (SELECT state, rejections FROM inbox_stored
     WHERE consumer = $1::text AND state = 'accepted' AND ordering_key IS NULL ORDER BY due_at DESC LIMIT $2::int)
    UNION ALL
    (SELECT state, rejections FROM inbox_stored
     WHERE consumer = $1::text AND state IN ('accepted', 'leased') AND ordering_key IS NOT NULL ORDER BY ordering_key, seq LIMIT $2::int)
) AS o WHERE state = 'accepted' AND rejections > 0;

-- A consumer's messages from brokers, by topic: the topic, and the numbers of unfinished and dead messages.
-- $1 consumer, $2 rows to count, of each kind.
-- name: count_by_topic
SELECT topic, count(*) - sum(dead), sum(dead) FROM (
    (SELECT o.topic, 0 AS dead FROM inbox_stored AS o WHERE o.consumer = {retry_queue $1::text} AND NOT {any_topic o} LIMIT $2::int)
    UNION ALL
    (SELECT o.topic, 1 FROM inbox_stored AS o
     WHERE o.consumer = $1::text AND o.state = 'dead' AND o.topic <> '' AND {from_broker o}
       AND NOT EXISTS (SELECT FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id OFFSET 0) LIMIT $2::int)
) AS found GROUP BY topic ORDER BY topic;

-- Replaces a waiting message with a later delivery of the same id, unless it was edited. $1 queue, $2 message id, $3 topic, $4 payload,
-- $5 metadata, $6 tenant, $7 idempotency key or NULL, $8 whether that key is confirmed. An unconfirmed key requires a new payload.
-- name: replace_message
UPDATE inbox_stored AS o
SET topic = $3::text, payload = $4::bytea, metadata = $5::text, tenant_id = $6::text, idempotency_key = $7::text
WHERE o.consumer = $1::text AND o.message_id = $2::text AND ($8::boolean OR o.payload <> $4::bytea) AND NOT ({edited o});
