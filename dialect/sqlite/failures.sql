-- Statements that return the errors of failed messages, most recent first, for SQLite.
-- The contracts are in ../postgres/failures.sql.

-- name: list_dead_errors
WITH looked AS MATERIALIZED (
    SELECT seq, consumer, topic, message_id, tenant_id, idempotency_key, digest, last_error, finished_at FROM inbox_stored
    WHERE {selective state = 'dead'} AND stripped = 0 AND finished_at <= CAST(unixepoch('subsec') * 1000000 AS INTEGER) - ?4
    ORDER BY finished_at DESC, seq DESC LIMIT ?5
)
SELECT o.seq, o.consumer, o.topic, o.message_id, o.last_error, o.finished_at, o.finished_at AS at
FROM looked AS o
WHERE (?1 = '' OR o.consumer = ?1) AND (?2 = '' OR o.topic = ?2) AND (?3 = '' OR instr(o.last_error, ?3) > 0)
  AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id AND {same_message o})
UNION ALL
SELECT 0, '', '', '', NULL, NULL, NULL WHERE (SELECT count(*) FROM looked) >= ?5
ORDER BY at DESC, 1;

-- name: list_failing_errors
WITH failing AS MATERIALIZED (
    SELECT consumer, topic, message_id, last_error, first_failed_at, last_failed_at FROM inbox_failures
    WHERE last_failed_at <= {now} - ?4 ORDER BY last_failed_at DESC LIMIT ?5
), expired AS MATERIALIZED (
    SELECT {owner s.consumer} AS consumer, s.topic, s.message_id, {reported_error} AS last_error, s.first_expired_at, s.last_expired_at
    FROM inbox_stored AS s INDEXED BY inbox_stored_lapsed WHERE s.expired_leases IS NOT NULL ORDER BY s.seq DESC LIMIT ?5
)
SELECT 0, o.consumer, o.topic, o.message_id, o.last_error, min(o.first_failed_at, o.last_failed_at), o.last_failed_at
FROM (SELECT * FROM failing UNION ALL SELECT * FROM expired WHERE last_error IS NOT NULL AND last_expired_at <= {now} - ?4) AS o
WHERE (?1 = '' OR o.consumer = ?1) AND (?2 = '' OR o.topic = ?2) AND (?3 = '' OR instr(o.last_error, ?3) > 0)
  AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id AND m.state = 'p'
                    AND NOT EXISTS (SELECT 1 FROM inbox_stored AS r WHERE r.consumer = {retry_queue o.consumer} AND r.message_id = o.message_id AND NOT ({same_message r})))
UNION ALL
SELECT 0, '', '', '', NULL, NULL, NULL WHERE (SELECT count(*) FROM failing) >= ?5 OR (SELECT count(*) FROM expired) >= ?5;

-- part: reported_error
CASE WHEN {only_waited s} THEN 'the lease expired before the delivery finished; the process may have crashed (expired leases: ' || s.expired_leases || ')'
     ELSE s.last_error END

-- part: only_waited
({1}.last_error IS NULL AND {is_retry_queue {1}.consumer})

-- name: count_expired_leases
SELECT seq, expired_leases FROM inbox_stored AS o WHERE {listed ?1} AND expired_leases IS NOT NULL;

-- name: back_off_expired_leases
UPDATE inbox_stored AS o
SET state = 'accepted', lease_token = NULL, lease_owner = NULL, lease_until = NULL, last_error = CASE WHEN NOT {only_waited o} THEN g.value ->> 'error' END,
    due_at = {now} + (g.value ->> 'delay'), rejections = o.rejections + CASE WHEN {only_waited o} THEN 0 ELSE 1 END,
    expired_leases = coalesce(o.expired_leases, 0) + 1, first_expired_at = coalesce(o.first_expired_at, {now}), last_expired_at = {now}
{from_leases};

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

-- name: extend_grace
UPDATE inbox_failures SET first_failed_at = min({now}, first_failed_at + {now} - ?2) WHERE {selective consumer = ?1};
