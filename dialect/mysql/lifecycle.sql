-- Statements that change the state of a stored message in place, for MySQL and MariaDB. ../postgres/lifecycle.sql documents them.

-- part: table
inbox_stored

-- name: find_record
SELECT seq, state FROM inbox_stored FORCE INDEX (inbox_stored_id) WHERE consumer = $1 AND message_id = $2;

-- name: retry_exists
SELECT 1 FROM inbox_stored WHERE seq = $3 AND message_id = $2 AND {owner consumer} = $1;

-- name: lock_record
SELECT consumer, message_id, state, tenant_id, COALESCE(idempotency_key, ''), metadata, last_error, rejections FROM inbox_stored
WHERE seq = $1 AND (receipt = $2 OR $2 = '' AND (state <> 'leased' OR lease_until < {now})) FOR UPDATE;

-- name: update_record
UPDATE inbox_stored AS o
SET o.consumer = $2, o.state = $3, o.tenant_id = $4, o.idempotency_key = $5, o.metadata = $6, o.last_error = $7, o.rejections = $8,
    o.due_at = {now} + $9, o.finished_at = IF($3 = 'dead', {now}, NULL), o.lane = IF($3 = 'dead', NULL, o.ordering_key), {unleased}
WHERE o.seq = $1;

-- name: requeue_record
{alone};
SELECT COUNT(*) INTO @inbox_found FROM inbox_stored FORCE INDEX (inbox_stored_id) WHERE consumer = $1 AND message_id = $2;
{number};
UPDATE inbox_stored AS o
SET o.seq = {first}, o.consumer = $1, o.lane = o.ordering_key, o.state = 'accepted', o.due_at = {now}, o.attempt = 0, o.rejections = 0, o.finished_at = NULL
WHERE o.seq = $3 AND @inbox_found = 0;

-- name: failing_for
SELECT {now} - first_failed_at FROM inbox_failures WHERE consumer = $1 AND message_id = $2;

-- name: count_retrying
SELECT COUNT(*) FROM (
    (SELECT rejections FROM inbox_stored FORCE INDEX (inbox_stored_due)
     WHERE consumer = $1 AND state = 'accepted' AND ordering_key IS NULL ORDER BY ordering_key DESC, due_at DESC LIMIT $2)
    UNION ALL
    (SELECT rejections FROM inbox_stored FORCE INDEX (inbox_stored_due) WHERE consumer = $1 AND state = 'accepted' AND ordering_key >= '' LIMIT $2)
) AS o WHERE rejections > 0;

-- name: count_by_topic
SELECT topic, COUNT(*) - COUNT(dead), COUNT(dead) FROM (
    (SELECT o.topic, NULL AS dead FROM inbox_stored AS o WHERE o.consumer = {retry_queue $1} AND NOT {any_topic o} LIMIT $2)
    UNION ALL
    (SELECT o.topic, 1 FROM inbox_stored AS o FORCE INDEX (inbox_stored_due)
     WHERE o.consumer = $1 AND o.state = 'dead' AND o.topic <> '' AND {from_broker o} AND {taken o.consumer, o.message_id} IS NULL LIMIT $2)
) AS found GROUP BY topic ORDER BY topic;

-- name: replace_message
SET @inbox_payload = $4;
UPDATE inbox_stored AS o FORCE INDEX (inbox_stored_id)
SET topic = $3, payload = @inbox_payload, metadata = $5, tenant_id = $6, idempotency_key = $7
WHERE o.consumer = $1 AND o.message_id = $2 AND ($8 OR o.payload <> @inbox_payload) AND NOT ({edited o});
SET @inbox_payload = NULL;
