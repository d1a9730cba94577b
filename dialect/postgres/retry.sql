-- Statements of failed messages that wait for their next try, for PostgreSQL. They stand among the accepted
-- messages, in a queue of their own beside that of their consumer, and without a row in inbox_messages: so a
-- new delivery of the same message is handled at once, and the copy is skipped when it is due. The table names are
-- the defaults; the library puts the configured ones in their place.

-- Stores a message until it is due. An existing row keeps its message and its position. Its lease is revoked, so that
-- the holder cannot delete the row. $1 queue, $2 message id, $3 topic, $4 payload, $5 metadata, $6 error, $7 failed deliveries, $8 tenant,
-- $9 idempotency key or NULL, $10 ordering key or NULL, $11 pause in microseconds, $12 content type or NULL, $13 source or NULL,
-- $14 when it happened, in microseconds since 1970, or NULL.
-- name: postpone
INSERT INTO inbox_stored (consumer, message_id, topic, payload, metadata, last_error, rejections, tenant_id, idempotency_key,
                          ordering_key, due_at, content_type, source, occurred_at)
VALUES ($1::text, $2::text, $3::text, $4::bytea, $5::text, $6::text, $7::int, $8::text, $9::text,
        $10::text, now() + $11::bigint * interval '1 microsecond', $12::text, $13::text,
        timestamptz 'epoch' + $14::bigint * interval '1 microsecond')
ON CONFLICT (consumer, message_id) DO UPDATE
SET state = 'accepted', receipt = NULL, lease_owner = NULL, lease_until = NULL,
    last_error = excluded.last_error, rejections = excluded.rejections, due_at = excluded.due_at;

-- Makes a message wait again that is held under a receipt, and returns its number. $1 number, $2 receipt, $3 error,
-- $4 failed deliveries, $5 pause in microseconds.
-- name: postpone_again
UPDATE inbox_stored
SET state = 'accepted', receipt = NULL, lease_owner = NULL, lease_until = NULL, last_error = $3::text, rejections = $4::int,
    due_at = now() + $5::bigint * interval '1 microsecond'
WHERE seq = $1::bigint AND receipt = $2::text AND state = 'leased'
RETURNING seq;

-- The first unfinished message of an ordering key, accepted or from a broker. $1 retry queue, $2 ordering key.
-- The range keeps the planner on the index of ordering keys.
-- name: postponed
SELECT message_id FROM (
    SELECT * FROM (SELECT seq, message_id FROM inbox_stored
                   WHERE consumer = $1::text AND ordering_key >= $2::text AND ordering_key <= $2::text AND state IN ('accepted', 'leased')
                   ORDER BY ordering_key, seq LIMIT 1) AS head
    UNION ALL
    SELECT * FROM (SELECT seq, message_id FROM inbox_stored
                   WHERE consumer = {owner $1::text} AND ordering_key >= $2::text AND ordering_key <= $2::text AND state IN ('accepted', 'leased')
                   ORDER BY ordering_key, seq LIMIT 1) AS head
) AS heads ORDER BY seq LIMIT 1;

-- Puts a message behind those of its ordering key that wait. An existing row is not changed. $1 queue,
-- $2 message id, $3 topic, $4 payload, $5 metadata, $6 tenant, $7 idempotency key or NULL, $8 ordering key.
-- name: behind
INSERT INTO inbox_stored (consumer, message_id, topic, payload, metadata, tenant_id, idempotency_key, ordering_key)
VALUES ($1::text, $2::text, $3::text, $4::bytea, $5::text, $6::text, $7::text, $8::text)
ON CONFLICT (consumer, message_id) DO NOTHING;

-- Deletes messages that have had their next try. $1 JSON array of {seq, receipt}.
-- name: retried
WITH g AS MATERIALIZED (
    SELECT * FROM json_to_recordset($1::text::json) AS l(seq bigint, receipt text)
)
DELETE FROM inbox_stored AS o USING g
WHERE o.seq = ANY (ARRAY(SELECT seq FROM g)) AND o.seq = g.seq AND o.receipt = g.receipt AND o.state = 'leased';

-- Deletes the copy of a message that waits no longer. $1 queue, $2 message id.
-- name: unpostpone
DELETE FROM inbox_stored WHERE consumer = $1 AND message_id = $2;

-- Deletes the copies of messages that were handled, now that nothing else says that they were. $1 JSON array of {consumer, id}, $2 what
-- the names of the queues end with.
-- name: purge_waiting
WITH gone AS MATERIALIZED (
    SELECT * FROM json_to_recordset($1::text::json) AS g(consumer text, id text)
)
DELETE FROM inbox_stored AS o USING gone AS g WHERE o.consumer = g.consumer || $2::text AND o.message_id = g.id;

-- Failed messages that wait for their next try, and those behind them, in order of their numbers, and not those that were handled meanwhile. An accepted
-- message waits in its consumer's own queue. $1 what the names of the other queues end with, $2 consumer
-- or '', $3 topic or '', $4 part of the error or '', $5 age in microseconds of the last failure, $6 number after which, $7 rows
-- at most, $8 whether with payload.
-- name: list_postponed
SELECT o.seq, o.own, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       CASE WHEN $8::boolean THEN o.payload END, o.metadata, o.content_type, o.source,
       (extract(epoch FROM least(greatest(o.due_at, '0001-01-01'), '9999-12-31')) * 1000000)::bigint, o.rejections, coalesce(o.last_error, ''),
       (extract(epoch FROM f.last_failed_at) * 1000000)::bigint
FROM (SELECT *, CASE WHEN right(consumer, length($1::text)) = $1::text THEN left(consumer, -length($1::text)) ELSE consumer END AS own
      FROM inbox_stored
      WHERE state IN ('accepted', 'leased') AND (last_error IS NOT NULL OR right(consumer, length($1::text)) = $1::text)) AS o
LEFT JOIN inbox_failures AS f ON f.consumer = o.own AND f.message_id = o.message_id
WHERE o.seq > $6::bigint AND ($2::text = '' OR o.own = $2::text)
  AND ($3::text = '' OR o.topic = $3::text) AND ($4::text = '' OR strpos(o.last_error, $4::text) > 0)
  AND ($5::bigint = 0 OR f.last_failed_at <= now() - $5::bigint * interval '1 microsecond')
  AND NOT EXISTS (SELECT FROM inbox_messages AS m WHERE m.consumer = o.own AND m.message_id = o.message_id
                    AND (m.state = 'p' OR m.state = 'a' AND o.own <> o.consumer))
ORDER BY o.seq LIMIT $7::int;

-- Makes such messages due, and returns their queues. $1 JSON array of numbers.
-- name: retry_now
UPDATE inbox_stored SET due_at = now()
WHERE seq = ANY (ARRAY(SELECT r::text::bigint FROM json_array_elements($1::text::json) AS r))
  AND state = 'accepted' AND last_error IS NOT NULL AND due_at > now()
RETURNING consumer;
