-- Statements that change the state of a stored message in place, for SQLite. ../postgres/lifecycle.sql documents them.

-- name: find_record
SELECT seq, state FROM inbox_stored WHERE consumer = ?1 AND message_id = ?2;

-- name: retry_exists
SELECT 1 FROM inbox_stored WHERE seq = ?3 AND message_id = ?2 AND {owner consumer} = ?1;

-- name: lock_record
SELECT consumer, message_id, state, tenant_id, coalesce(idempotency_key, ''), metadata, last_error, rejections FROM inbox_stored
WHERE seq = ?1 AND (receipt = ?2 OR ?2 = '' AND (state <> 'leased' OR lease_until < {now}));

-- name: update_record
UPDATE inbox_stored
SET consumer = ?2, state = ?3, tenant_id = ?4, idempotency_key = ?5, metadata = ?6, last_error = ?7, rejections = ?8, due_at = {now} + ?9,
    finished_at = CASE WHEN ?3 = 'dead' THEN {now} END, receipt = NULL, lease_owner = NULL, lease_until = NULL
WHERE seq = ?1;

-- name: requeue_record
UPDATE inbox_stored
SET seq = (SELECT max(seq) + 1 FROM inbox_stored), consumer = ?1, state = 'accepted', due_at = {now}, attempt = 0, rejections = 0, finished_at = NULL
WHERE seq = ?3 AND NOT EXISTS (SELECT 1 FROM inbox_stored AS r WHERE r.consumer = ?1 AND r.message_id = ?2);

-- name: failing_for
SELECT {now} - first_failed_at FROM inbox_failures WHERE consumer = ?1 AND message_id = ?2;

-- name: count_retrying
SELECT count(*) FROM (
    SELECT * FROM (SELECT state, rejections FROM inbox_stored
                   WHERE consumer = ?1 AND state = 'accepted' AND ordering_key IS NULL ORDER BY due_at DESC LIMIT ?2)
    UNION ALL
    SELECT * FROM (SELECT state, rejections FROM inbox_stored
                   WHERE consumer = ?1 AND state IN ('accepted', 'leased') AND ordering_key IS NOT NULL ORDER BY ordering_key, seq LIMIT ?2)
) WHERE state = 'accepted' AND rejections > 0;

-- name: count_by_topic
SELECT topic, count(*) - sum(dead), sum(dead) FROM (
    SELECT * FROM (SELECT o.topic, 0 AS dead FROM inbox_stored AS o WHERE o.consumer = {retry_queue ?1} AND NOT {any_topic o} LIMIT ?2)
    UNION ALL
    SELECT * FROM (SELECT o.topic, 1 FROM inbox_stored AS o
                   WHERE +o.consumer = ?1 AND o.state = 'dead' AND o.state IN ('processed', 'dead') AND o.topic <> '' AND {from_broker o}
                     AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id) LIMIT ?2)
) GROUP BY topic ORDER BY topic;

-- name: replace_message
UPDATE inbox_stored AS o
SET topic = ?3, payload = ?4, metadata = ?5, tenant_id = ?6, idempotency_key = ?7
WHERE o.consumer = ?1 AND o.message_id = ?2 AND (?8 OR o.payload <> ?4) AND NOT ({edited o});
