-- Statements of package operator, which lists, finds and edits inbox messages, for SQLite.
-- The contracts are in ../postgres/inbox_operator.sql.

-- The records of a consumer with fewer than 1,000 are read by primary key, and others in time order.
-- name: list_failures
WITH few AS MATERIALIZED (SELECT rowid AS place, * FROM inbox_failures WHERE ?1 <> '' AND {selective consumer = ?1} LIMIT 1000)
SELECT consumer, message_id, topic, attempts, last_error, first_failed_at, last_failed_at FROM (
    SELECT * FROM few AS f WHERE (SELECT count(*) FROM few) < 1000 AND {failing}
    UNION ALL
    SELECT * FROM (SELECT f.rowid, f.* FROM inbox_failures AS f {sorted} WHERE {failing}
                   ORDER BY f.last_failed_at DESC, f.attempts DESC LIMIT iif(?1 = '' OR (SELECT count(*) FROM few) = 1000, ?5, 0)))
ORDER BY last_failed_at DESC, attempts DESC, place DESC LIMIT ?5;

-- part: failing
(?1 = '' OR +f.consumer = ?1) AND (?2 = '' OR f.topic = ?2) AND (?3 = '' OR instr(f.last_error, ?3) > 0) AND f.last_failed_at <= {now} - ?4
  AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = f.consumer AND m.message_id = f.message_id AND m.state = 'p'
                    AND NOT EXISTS (SELECT 1 FROM inbox_stored AS o
                                    WHERE o.consumer = {retry_queue m.consumer} AND o.message_id = m.message_id AND NOT ({same_message o})))

-- It merges one page of each consumer.
-- name: list_dead
WITH RECURSIVE {queues}, page(seq) AS MATERIALIZED (
    SELECT p.value FROM queues AS q CROSS JOIN json_each((SELECT json_group_array(seq) FROM (
        SELECT o.seq FROM inbox_stored AS o WHERE {selective o.consumer = q.name} AND {failed o} AND {dead_page}))) AS p
    WHERE ?1 IN ('', q.name) ORDER BY 1 LIMIT ?6
)
SELECT {dead_columns}
FROM page CROSS JOIN inbox_stored AS o WHERE {seq o} = page.seq ORDER BY o.seq;

-- part: dead_columns
o.seq, o.consumer, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       CASE WHEN ?7 THEN o.payload END, o.metadata, o.content_type, o.source, o.occurred_at,
       o.rejections, o.last_error, o.finished_at

-- part: dead_page
o.state = 'dead' AND o.seq > ?5 AND (?2 = '' OR o.topic = ?2) AND (?3 = '' OR instr(o.last_error, ?3) > 0) AND o.finished_at <= {now} - ?4
  AND (?8 = '' OR o.tenant_id = ?8)
  AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id AND {same_message o})
ORDER BY o.seq LIMIT ?6

-- It merges one page of each queue and state.
-- name: list_retrying
WITH RECURSIVE {queues}, states(state) AS (VALUES ('accepted'), ('leased')), page(seq) AS MATERIALIZED (
    SELECT p.value FROM queues AS q CROSS JOIN states AS s CROSS JOIN json_each((SELECT json_group_array(seq) FROM (
        SELECT o.seq FROM {owned} AS o WHERE {selective o.consumer = q.name} AND o.state = s.state AND {failed o} AND {waiting_page}))) AS p
    WHERE ?2 IN ('', {owner q.name}) ORDER BY 1 LIMIT ?7
)
SELECT {waiting_columns}
FROM page CROSS JOIN {owned} AS o WHERE {seq o} = page.seq ORDER BY o.seq;

-- The rows of inbox_stored, with the consumer that owns each.
-- part: owned
(SELECT *, CASE WHEN substr(consumer, -length(?1)) = ?1 THEN substr(consumer, 1, length(consumer) - length(?1)) ELSE consumer END AS own FROM inbox_stored)

-- part: last_failed
(SELECT f.last_failed_at FROM inbox_failures AS f WHERE f.consumer = o.own AND f.message_id = o.message_id)

-- part: waiting_columns
o.seq, o.own, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       CASE WHEN ?8 THEN o.payload END, o.metadata, o.content_type, o.source, o.due_at, o.rejections, coalesce(o.last_error, ''), {last_failed}

-- part: waiting_page
o.seq > ?6 AND (?3 = '' OR o.topic = ?3) AND (?4 = '' OR instr(o.last_error, ?4) > 0) AND (?5 = 0 OR {last_failed} <= {now} - ?5)
  AND (?9 = '' OR o.tenant_id = ?9)
  AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = o.own AND m.message_id = o.message_id
                    AND (m.state = 'p' OR m.state = 'a' AND o.own <> o.consumer) AND (o.own = o.consumer OR {same_message o}))
ORDER BY o.seq LIMIT ?7

-- name: retry_now
UPDATE inbox_stored AS o SET due_at = CAST(unixepoch('subsec') * 1000000 AS INTEGER)
WHERE {listed ?1} AND state = 'accepted' AND last_error IS NOT NULL AND due_at > CAST(unixepoch('subsec') * 1000000 AS INTEGER)
RETURNING consumer;

-- name: find_inbox_rows_by_key
WITH RECURSIVE taking(consumer) AS (
    SELECT min(consumer) FROM inbox_messages
    UNION ALL
    SELECT (SELECT min(m.consumer) FROM inbox_messages AS m WHERE m.consumer > k.consumer) FROM taking AS k WHERE k.consumer IS NOT NULL
)
SELECT m.consumer, m.message_id
FROM taking AS k CROSS JOIN inbox_messages AS m ON m.consumer = k.consumer AND m.tenant_id = ?1 AND {selective m.idempotency_key = ?2}
ORDER BY 1;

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

-- name: lock_inbox_dead
UPDATE inbox_stored SET attempt = attempt WHERE seq = ?1 AND state = 'dead';

-- name: save_inbox_original
INSERT INTO inbox_stored (consumer, topic, message_id, tenant_id, idempotency_key, ordering_key, payload, metadata, content_type, source, occurred_at,
                          rejections, last_error, state, due_at, finished_at)
SELECT o.consumer || ?2, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key, o.payload, o.metadata, o.content_type, o.source, o.occurred_at,
       o.rejections, ?3 || o.last_error, 'processed', CAST(unixepoch('subsec') * 1000000 AS INTEGER), CAST(unixepoch('subsec') * 1000000 AS INTEGER) + 2592000000000
FROM inbox_stored AS o
WHERE o.seq = ?1 AND NOT EXISTS (SELECT 1 FROM inbox_stored AS k WHERE k.consumer = o.consumer || ?2 AND k.message_id = o.message_id);

-- name: edit_inbox_dead
UPDATE inbox_stored SET payload = coalesce(?2, payload), metadata = coalesce(?3, metadata) WHERE seq = ?1 AND state = 'dead';

-- name: read_inbox_original
SELECT o.seq, o.consumer, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key, o.payload, o.metadata, o.content_type, o.source,
       o.occurred_at,
       o.rejections, o.last_error, o.due_at
FROM inbox_stored AS o WHERE o.seq = ?1 AND o.state = 'processed' AND instr(o.consumer, ?2) > 0;
