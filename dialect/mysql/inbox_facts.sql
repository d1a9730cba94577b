-- Statements of package facts, which looks up a message by its ID, for MySQL and MariaDB.
-- The contracts are in ../postgres/inbox_facts.sql.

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

-- name: find_messages
{whole} {select_deep} 'taken', m.consumer, m.state, 0, '', m.tenant_id, COALESCE(m.idempotency_key, ''), 0, '', m.recorded_at, NULL, m.lease_until, k.now, FALSE, FALSE, COALESCE(m.digest, 0),
       m.message_id
FROM {message_ids} STRAIGHT_JOIN {consumers_in inbox_messages FORCE INDEX (PRIMARY)}
STRAIGHT_JOIN inbox_messages AS m FORCE INDEX (PRIMARY) ON m.consumer = k.consumer AND m.message_id = g.id
UNION ALL
SELECT 'stored', o.consumer, o.state, o.seq, o.topic, o.tenant_id, COALESCE(o.idempotency_key, ''), o.rejections, COALESCE(o.last_error, ''),
       o.due_at, o.finished_at, o.lease_until, k.now, o.erased_at IS NOT NULL, o.stripped, COALESCE(o.digest, 0), o.message_id
FROM {message_ids} STRAIGHT_JOIN {queues}
STRAIGHT_JOIN inbox_stored AS o FORCE INDEX (inbox_stored_id) ON o.consumer = k.consumer AND o.message_id = g.id
UNION ALL
SELECT 'failed', f.consumer, '', 0, f.topic, '', '', f.attempts, f.last_error, f.last_failed_at, NULL, NULL, k.now, FALSE, FALSE, 0, f.message_id
FROM {message_ids} STRAIGHT_JOIN {consumers_in inbox_failures FORCE INDEX (PRIMARY)}
STRAIGHT_JOIN inbox_failures AS f FORCE INDEX (PRIMARY) ON f.consumer = k.consumer AND f.message_id = g.id
ORDER BY 2, 4;

-- part: message_ids
JSON_TABLE($1, '$[*]' COLUMNS (id VARBINARY(255) PATH '$')) AS g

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
