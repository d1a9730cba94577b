-- Statements that look up a message by ID or idempotency key, for MySQL and MariaDB.
-- The contracts are in ../postgres/find.sql.

-- name: find_message
{whole} {select_deep} 'taken', m.consumer, m.state, 0, '', m.tenant_id, COALESCE(m.idempotency_key, ''), 0, '', m.recorded_at, NULL, m.lease_until, k.now, FALSE, FALSE, COALESCE(m.digest, 0)
FROM {consumers_in inbox_messages FORCE INDEX (PRIMARY)}
STRAIGHT_JOIN inbox_messages AS m FORCE INDEX (PRIMARY) ON m.consumer = k.consumer AND m.message_id = $1
UNION ALL
SELECT 'stored', o.consumer, o.state, o.seq, o.topic, o.tenant_id, COALESCE(o.idempotency_key, ''), o.rejections, COALESCE(o.last_error, ''),
       o.due_at, o.finished_at, o.lease_until, k.now, o.erased_at IS NOT NULL, o.stripped, COALESCE(o.digest, 0)
FROM {queues}
STRAIGHT_JOIN inbox_stored AS o FORCE INDEX (inbox_stored_id) ON o.consumer = k.consumer AND o.message_id = $1
UNION ALL
SELECT 'failed', f.consumer, '', 0, f.topic, '', '', f.attempts, f.last_error, f.last_failed_at, NULL, NULL, k.now, FALSE, FALSE, 0
FROM {consumers_in inbox_failures FORCE INDEX (PRIMARY)}
STRAIGHT_JOIN inbox_failures AS f FORCE INDEX (PRIMARY) ON f.consumer = k.consumer AND f.message_id = $1
ORDER BY 2, 4;

-- name: list_reused_queues
{whole} {select_deep} k.consumer FROM {queues}
WHERE (SELECT 1 FROM {anew '' AS nothing} STRAIGHT_JOIN inbox_stored AS o FORCE INDEX (inbox_stored_id)
       ON o.consumer >= CONCAT(k.consumer, a.nothing) AND o.consumer <= CONCAT(k.consumer, a.nothing)
          AND o.message_id >= CONCAT('reused-0', a.nothing) AND o.message_id < CONCAT('reused-W', a.nothing) LIMIT 1) IS NOT NULL;

-- name: find_reused
(SELECT message_id, '', NULL FROM inbox_stored FORCE INDEX (inbox_stored_id)
 WHERE consumer = $1 AND message_id >= $2 AND message_id < $3 ORDER BY message_id LIMIT $4)
UNION ALL
SELECT o.message_id, COALESCE(o.idempotency_key, ''), o.payload FROM (
    SELECT seq FROM inbox_stored FORCE INDEX (inbox_stored_id)
    WHERE consumer = $1 AND message_id >= 'reused-0' AND message_id < 'reused-W' ORDER BY message_id LIMIT $6) AS g
STRAIGHT_JOIN inbox_stored AS o FORCE INDEX (PRIMARY) ON o.seq = g.seq
WHERE (o.message_id < $2 OR o.message_id >= $3) AND INSTR(o.metadata, $5) > 0;

-- name: find_inbox_rows_by_key
{whole} {select_deep} m.consumer, m.owner
FROM {consumers_in inbox_messages FORCE INDEX (PRIMARY)}
STRAIGHT_JOIN inbox_messages AS m FORCE INDEX (PRIMARY) ON m.consumer = k.consumer AND m.message_id = {key $1, 0x00, $2}
ORDER BY 1;

-- name: find_stored_rows_by_key
SELECT o.consumer, o.message_id FROM inbox_stored AS o FORCE INDEX (inbox_stored_failed_key)
WHERE o.idempotency_key = $2 AND o.state IN ('accepted', 'leased', 'dead') AND o.tenant_id = $1
  AND (o.state = 'dead' OR RIGHT(o.consumer, LENGTH($4)) = $4)
ORDER BY o.seq LIMIT 100;

-- The result columns of find_outbox_rows_by_id and find_outbox_row_by_key.
-- part: outbox_columns
o.topic, o.message_id, o.state, o.seq, o.tenant_id, COALESCE(o.idempotency_key, ''), o.rejections, COALESCE(o.last_error, ''),
       o.due_at, o.finished_at, o.lease_until, {now}, o.erased_at IS NOT NULL

-- The part of {1} before its first 0x00 byte. {1} is a value of outbox_messages_ids.identity, which
-- consists of the letter 'i', the topic, a 0x00 byte and the message ID. The result is therefore
-- 'i' plus the topic.
-- part: beginning
SUBSTRING_INDEX({1}, 0x00, 1)

-- The topics are read from outbox_messages_ids, whose primary key sorts by topic. That table has no other
-- index, so LIMIT 1 without ORDER BY returns the first identity of the next topic.
-- name: find_outbox_rows_by_id
{whole} WITH RECURSIVE sending (topic) AS (
    SELECT {beginning MIN(identity)} FROM outbox_messages_ids WHERE identity >= 'i' AND identity < 'j'
    UNION ALL
    SELECT (SELECT {beginning i.identity} FROM {anew '' AS nothing}
            STRAIGHT_JOIN outbox_messages_ids AS i FORCE INDEX (PRIMARY) ON i.identity >= CONCAT(k.topic, 0x01, a.nothing) LIMIT 1)
    FROM sending AS k WHERE k.topic < 'j'
)
{select_deep} {outbox_columns}
FROM sending AS k
STRAIGHT_JOIN outbox_messages_ids AS i FORCE INDEX (PRIMARY) ON i.identity = CONCAT(k.topic, 0x00, $1)
STRAIGHT_JOIN outbox_messages AS o FORCE INDEX (PRIMARY) ON o.seq = i.seq
WHERE k.topic < 'j'
ORDER BY 1, 4;

-- name: find_outbox_row_by_key
SELECT {outbox_columns}
FROM outbox_messages_ids AS i STRAIGHT_JOIN outbox_messages AS o FORCE INDEX (PRIMARY) ON o.seq = i.seq
WHERE i.identity = CONCAT('k', $1, 0x00, $2);
