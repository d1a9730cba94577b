-- Statements that tell what became of one message, for SQLite. No index begins with the id of a message, so they step
-- from one consumer, or topic, to the next by the indexes that begin with those, and look the message up for each. The table
-- names are the defaults; the library puts the configured ones in their place. Times travel as microseconds since 1970.

-- All that the inbox knows of a message: 'taken' is its row in inbox_messages, 'stored' one in inbox_stored, 'failed' that of its
-- failed deliveries. Then: consumer or queue, state, number, topic, tenant, idempotency key, failed deliveries, last error, when it was
-- taken, is due or failed last, when it was finished, the end of its lease, and the time now. ?1 message id.
-- name: find_message
WITH RECURSIVE taking(consumer) AS (
    SELECT min(consumer) FROM inbox_messages
    UNION ALL
    SELECT (SELECT min(m.consumer) FROM inbox_messages AS m WHERE m.consumer > k.consumer) FROM taking AS k WHERE k.consumer IS NOT NULL
), storing(consumer) AS (
    SELECT min(consumer) FROM inbox_stored
    UNION ALL
    SELECT (SELECT min(o.consumer) FROM inbox_stored AS o WHERE o.consumer > k.consumer) FROM storing AS k WHERE k.consumer IS NOT NULL
), failing(consumer) AS (
    SELECT min(consumer) FROM inbox_failures
    UNION ALL
    SELECT (SELECT min(f.consumer) FROM inbox_failures AS f WHERE f.consumer > k.consumer) FROM failing AS k WHERE k.consumer IS NOT NULL
)
SELECT 'taken', m.consumer, m.state, 0, '', m.tenant_id, coalesce(m.idempotency_key, ''), 0, '',
       m.recorded_at, NULL, m.lease_until,
       CAST(unixepoch('subsec') * 1000000 AS INTEGER)
FROM taking AS k JOIN inbox_messages AS m ON m.consumer = k.consumer AND m.message_id = ?1
UNION ALL
SELECT 'stored', o.consumer, o.state, o.seq, o.topic, o.tenant_id, coalesce(o.idempotency_key, ''), o.rejections, coalesce(o.last_error, ''),
       o.due_at,
       o.finished_at, o.lease_until,
       CAST(unixepoch('subsec') * 1000000 AS INTEGER)
FROM storing AS k JOIN inbox_stored AS o ON o.consumer = k.consumer AND o.message_id = ?1
UNION ALL
SELECT 'failed', f.consumer, '', 0, f.topic, '', '', f.attempts, f.last_error,
       f.last_failed_at, NULL, NULL, CAST(unixepoch('subsec') * 1000000 AS INTEGER)
FROM failing AS k JOIN inbox_failures AS f ON f.consumer = k.consumer AND f.message_id = ?1
ORDER BY 2, 4;

-- The messages that hold an idempotency key: consumer and message id. ?1 tenant, ?2 idempotency key.
-- name: find_holder
WITH RECURSIVE taking(consumer) AS (
    SELECT min(consumer) FROM inbox_messages
    UNION ALL
    SELECT (SELECT min(m.consumer) FROM inbox_messages AS m WHERE m.consumer > k.consumer) FROM taking AS k WHERE k.consumer IS NOT NULL
)
SELECT m.consumer, m.message_id
FROM taking AS k JOIN inbox_messages AS m ON m.consumer = k.consumer AND m.tenant_id = ?1 AND m.idempotency_key = ?2
ORDER BY 1;

-- The messages of an idempotency key that are dead or wait for their next try. They hold it no more, so no index has them: the latest that died are
-- looked through, and as many of those that wait. ?1 tenant, ?2 idempotency key, ?3 rows to look at, ?4 what the names of the queues of failed messages end with.
-- name: find_former_holder
WITH RECURSIVE storing(consumer) AS (
    SELECT min(consumer) FROM inbox_stored
    UNION ALL
    SELECT (SELECT min(o.consumer) FROM inbox_stored AS o WHERE o.consumer > k.consumer) FROM storing AS k WHERE k.consumer IS NOT NULL
), dead AS MATERIALIZED (
    SELECT seq, consumer, message_id, tenant_id, idempotency_key FROM inbox_stored WHERE state = 'dead' AND state IN ('processed', 'dead') ORDER BY finished_at DESC, seq DESC LIMIT ?3
), waiting AS MATERIALIZED (
    SELECT o.seq, o.consumer, o.message_id, o.tenant_id, o.idempotency_key
    FROM storing AS k JOIN inbox_stored AS o ON o.consumer = k.consumer AND o.state IN ('accepted', 'leased')
    WHERE substr(k.consumer, -length(?4)) = ?4 LIMIT ?3
)
SELECT consumer, message_id FROM (SELECT * FROM dead UNION ALL SELECT * FROM waiting) AS o
WHERE tenant_id = ?1 AND idempotency_key = ?2
ORDER BY seq LIMIT 100;

-- All that the outbox knows of a message: topic, message id, state, number, tenant, idempotency key, refusals, last error, and when it is
-- due, was finished, the end of its lease, and the time now. ?1 message id.
-- name: find_staged
WITH RECURSIVE sending(topic) AS (
    SELECT min(topic) FROM outbox_messages
    UNION ALL
    SELECT (SELECT min(o.topic) FROM outbox_messages AS o WHERE o.topic > k.topic) FROM sending AS k WHERE k.topic IS NOT NULL
)
SELECT o.topic, o.message_id, o.state, o.seq, o.tenant_id, coalesce(o.idempotency_key, ''), o.rejections, coalesce(o.last_error, ''),
       o.due_at,
       o.finished_at, o.lease_until,
       CAST(unixepoch('subsec') * 1000000 AS INTEGER)
FROM sending AS k JOIN outbox_messages AS o ON o.topic = k.topic AND o.message_id = ?1
ORDER BY 1, 4;

-- The same of the message that has an idempotency key. ?1 tenant, ?2 idempotency key.
-- name: find_staged_key
SELECT o.topic, o.message_id, o.state, o.seq, o.tenant_id, coalesce(o.idempotency_key, ''), o.rejections, coalesce(o.last_error, ''),
       o.due_at,
       o.finished_at, o.lease_until,
       CAST(unixepoch('subsec') * 1000000 AS INTEGER)
FROM outbox_messages AS o WHERE o.tenant_id = ?1 AND o.idempotency_key = ?2;
