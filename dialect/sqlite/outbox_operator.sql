-- Statements that find, list and edit outbox messages for an operator, for SQLite.
-- The contracts are in ../postgres/outbox_operator.sql.

-- name: find_outbox_rows_by_id
WITH RECURSIVE sending(topic) AS (
    SELECT min(topic) FROM outbox_messages
    UNION ALL
    SELECT (SELECT min(o.topic) FROM outbox_messages AS o WHERE o.topic > k.topic) FROM sending AS k WHERE k.topic IS NOT NULL
)
SELECT o.topic, o.message_id, o.state, o.seq, o.tenant_id, coalesce(o.idempotency_key, ''), o.rejections, coalesce(o.last_error, ''),
       o.due_at,
       o.finished_at, o.lease_until,
       CAST(unixepoch('subsec') * 1000000 AS INTEGER), o.erased_at IS NOT NULL
FROM sending AS k CROSS JOIN outbox_messages AS o ON o.topic = k.topic AND {selective o.message_id = ?1}
ORDER BY 1, 4;

-- name: find_outbox_row_by_key
SELECT o.topic, o.message_id, o.state, o.seq, o.tenant_id, coalesce(o.idempotency_key, ''), o.rejections, coalesce(o.last_error, ''),
       o.due_at,
       o.finished_at, o.lease_until,
       CAST(unixepoch('subsec') * 1000000 AS INTEGER), o.erased_at IS NOT NULL
FROM outbox_messages AS o WHERE o.tenant_id = ?1 AND o.idempotency_key = ?2;

-- name: list_publish_errors
WITH dead AS MATERIALIZED (
    SELECT seq, topic, message_id, last_error, true AS dead, finished_at AS since, attempt FROM outbox_messages
    WHERE state = 'dead' AND finished_at IS NOT NULL ORDER BY finished_at DESC, seq DESC LIMIT ?4
), free AS MATERIALIZED (
    SELECT seq, topic, message_id, CASE WHEN rejections > 0 THEN last_error END AS last_error, false AS dead, due_at AS since, attempt FROM outbox_messages AS o
    WHERE {by_index o} AND state = 'pending' AND ordering_key IS NULL ORDER BY due_at, seq LIMIT ?4
), keyed AS MATERIALIZED (
    SELECT seq, topic, message_id, CASE WHEN rejections > 0 THEN last_error END AS last_error, false AS dead, due_at AS since, attempt FROM outbox_messages
    WHERE state IN ('pending', 'leased') AND ordering_key IS NOT NULL ORDER BY ordering_key, seq LIMIT ?4
)
SELECT o.seq, o.topic, o.message_id, o.last_error, o.dead, min(o.since, CAST(unixepoch('subsec') * 1000000 AS INTEGER)) AS at
FROM (SELECT * FROM dead UNION ALL SELECT * FROM free UNION ALL SELECT * FROM keyed) AS o
WHERE o.last_error IS NOT NULL AND (?1 = '' OR o.topic = ?1) AND (?2 = '' OR instr(o.last_error, ?2) > 0)
  AND (?3 = 0 OR o.since <= CAST(unixepoch('subsec') * 1000000 AS INTEGER) - ?3)
UNION ALL
SELECT 0, '', '', NULL, true, NULL WHERE (SELECT count(*) FROM dead) >= ?4
UNION ALL
SELECT 0, '', '', NULL, false, NULL WHERE max((SELECT count(*) FROM free), (SELECT count(*) FROM keyed)) >= ?4
UNION ALL
SELECT 1, '', '', NULL, false, NULL
WHERE EXISTS (SELECT 1 FROM free WHERE attempt > 0) OR EXISTS (SELECT 1 FROM keyed WHERE attempt > 0)
   OR (SELECT seq FROM outbox_messages AS o WHERE {by_index o} AND state = 'leased' AND ordering_key IS NULL ORDER BY lease_until, seq LIMIT 1) IS NOT NULL
ORDER BY at DESC, 1;

-- name: make_due_now
UPDATE outbox_messages AS o SET due_at = CAST(unixepoch('subsec') * 1000000 AS INTEGER)
WHERE {listed ?1} AND state = 'pending' AND due_at > CAST(unixepoch('subsec') * 1000000 AS INTEGER)
RETURNING seq;

-- name: lock_outbox_dead
UPDATE outbox_messages SET attempt = attempt WHERE seq = ?1 AND state = 'dead';

-- name: save_outbox_original
INSERT INTO outbox_messages (topic, message_id, tenant_id, ordering_key, payload, metadata, content_type, source, occurred_at,
                             rejections, last_error, state, due_at, finished_at)
SELECT o.topic || ?2, o.message_id, o.tenant_id, o.ordering_key, o.payload, o.metadata, o.content_type, o.source, o.occurred_at,
       o.rejections, ?3 || o.last_error, 'forwarded', CAST(unixepoch('subsec') * 1000000 AS INTEGER), CAST(unixepoch('subsec') * 1000000 AS INTEGER) + 2592000000000
FROM outbox_messages AS o
WHERE o.seq = ?1 AND NOT EXISTS (SELECT 1 FROM outbox_messages AS k WHERE k.topic = o.topic || ?2 AND k.message_id = o.message_id);

-- name: edit_outbox_dead
UPDATE outbox_messages SET payload = coalesce(?2, payload), metadata = coalesce(?3, metadata) WHERE seq = ?1 AND state = 'dead';
