-- Statements of package facts, which looks up a message by its ID, for SQLite.
-- The contracts are in ../postgres/inbox_facts.sql.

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
       CAST(unixepoch('subsec') * 1000000 AS INTEGER), false, false, coalesce(m.digest, 0)
FROM taking AS k CROSS JOIN inbox_messages AS m ON m.consumer = k.consumer AND {selective m.message_id = ?1}
UNION ALL
SELECT 'stored', o.consumer, o.state, o.seq, o.topic, o.tenant_id, coalesce(o.idempotency_key, ''), o.rejections, coalesce(o.last_error, ''),
       o.due_at,
       o.finished_at, o.lease_until,
       CAST(unixepoch('subsec') * 1000000 AS INTEGER), o.erased_at IS NOT NULL, o.stripped, coalesce(o.digest, 0)
FROM storing AS k CROSS JOIN inbox_stored AS o ON o.consumer = k.consumer AND {selective o.message_id = ?1}
UNION ALL
SELECT 'failed', f.consumer, '', 0, f.topic, '', '', f.attempts, f.last_error,
       f.last_failed_at, NULL, NULL, CAST(unixepoch('subsec') * 1000000 AS INTEGER), false, false, 0
FROM failing AS k CROSS JOIN inbox_failures AS f ON f.consumer = k.consumer AND {selective f.message_id = ?1}
ORDER BY 2, 4;

-- name: find_messages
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
       {now}, false, false, coalesce(m.digest, 0), m.message_id
FROM taking AS k CROSS JOIN json_each(?1) AS g CROSS JOIN inbox_messages AS m ON m.consumer = k.consumer AND {selective m.message_id = g.value}
UNION ALL
SELECT 'stored', o.consumer, o.state, o.seq, o.topic, o.tenant_id, coalesce(o.idempotency_key, ''), o.rejections, coalesce(o.last_error, ''),
       o.due_at,
       o.finished_at, o.lease_until,
       {now}, o.erased_at IS NOT NULL, o.stripped, coalesce(o.digest, 0), o.message_id
FROM storing AS k CROSS JOIN json_each(?1) AS g CROSS JOIN inbox_stored AS o ON o.consumer = k.consumer AND {selective o.message_id = g.value}
UNION ALL
SELECT 'failed', f.consumer, '', 0, f.topic, '', '', f.attempts, f.last_error,
       f.last_failed_at, NULL, NULL, {now}, false, false, 0, f.message_id
FROM failing AS k CROSS JOIN json_each(?1) AS g CROSS JOIN inbox_failures AS f ON f.consumer = k.consumer AND {selective f.message_id = g.value}
ORDER BY 2, 4;

-- name: list_reused_queues
WITH RECURSIVE {queues}
SELECT q.name FROM queues AS q WHERE EXISTS (SELECT 1 FROM inbox_stored WHERE {selective consumer = q.name} AND {is_reused});

-- part: is_reused
message_id >= 'reused-0' AND message_id < 'reused-W'

-- name: find_reused
SELECT message_id, '', NULL FROM (
    SELECT message_id FROM inbox_stored WHERE {selective consumer = ?1} AND message_id >= ?2 AND message_id < ?3 ORDER BY message_id LIMIT ?4)
UNION ALL
SELECT message_id, coalesce(idempotency_key, ''), payload FROM (
    SELECT message_id, idempotency_key,
           CASE WHEN (message_id < ?2 OR message_id >= ?3) AND instr(CAST(metadata AS TEXT), ?5) > 0 THEN payload END AS payload
    FROM inbox_stored WHERE {selective consumer = ?1} AND {is_reused} ORDER BY message_id LIMIT ?6)
WHERE payload IS NOT NULL;
