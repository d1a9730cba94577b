-- Statements for failure records (inbox_failures) and dead inbox messages (inbox_stored), for SQLite.
-- The contracts are in ../postgres/dead.sql.

-- name: increment_failure_count
INSERT INTO inbox_failures AS f (consumer, message_id, topic, attempts, last_error, must_run)
VALUES (?1, ?2, ?3, max(1, ?5), ?4, ?6)
ON CONFLICT (consumer, message_id) DO UPDATE
SET topic = excluded.topic, attempts = f.attempts + ?5, last_error = excluded.last_error, last_failed_at = excluded.last_failed_at,
    must_run = f.must_run OR excluded.must_run
RETURNING attempts;

-- name: decrement_failure_count
UPDATE inbox_failures SET attempts = attempts - 1 WHERE consumer = ?1 AND message_id = ?2 AND attempts > 1;

-- name: delete_failure_count_of_one
DELETE FROM inbox_failures WHERE consumer = ?1 AND message_id = ?2 AND attempts = 1;

-- name: read_failure_count
SELECT attempts FROM inbox_failures WHERE consumer = ?1 AND message_id = ?2;

-- name: read_had_success
SELECT had_success FROM inbox_failures WHERE consumer = ?1 AND message_id = ?2;

-- name: delete_failure_count
DELETE FROM inbox_failures WHERE consumer = ?1 AND message_id = ?2;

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

-- name: delete_inbox_row
DELETE FROM inbox_messages WHERE consumer = ?1 AND message_id = ?2;

-- name: upsert_dead_row
INSERT INTO inbox_stored (consumer, message_id, state, topic, payload, metadata, last_error, rejections, tenant_id,
                          idempotency_key, finished_at, must_run, digest, ordering_key, content_type, source, occurred_at)
VALUES (?1, ?2, 'dead', ?3, ?4, ?5, ?6, ?7, ?8, ?9, CAST(unixepoch('subsec') * 1000000 AS INTEGER), 1, ?10, ?11, ?12, ?13, ?14)
ON CONFLICT (consumer, message_id) DO UPDATE
SET state = 'dead', topic = excluded.topic, payload = excluded.payload, metadata = excluded.metadata, last_error = excluded.last_error,
    rejections = excluded.rejections, tenant_id = excluded.tenant_id, idempotency_key = excluded.idempotency_key,
    ordering_key = excluded.ordering_key, content_type = excluded.content_type, source = excluded.source, occurred_at = excluded.occurred_at,
    finished_at = excluded.finished_at, must_run = 1, digest = excluded.digest,
    erased_at = NULL, stripped = 0, expired_leases = NULL, first_expired_at = NULL, last_expired_at = NULL;

-- name: list_queues
WITH RECURSIVE {queues}
SELECT name FROM queues WHERE name IS NOT NULL;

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

-- name: insert_replayed_inbox_rows
INSERT INTO inbox_messages (state, consumer, message_id, tenant_id, idempotency_key, digest)
SELECT 'a', o.consumer, o.message_id, o.tenant_id, o.idempotency_key, o.digest FROM inbox_stored AS o
WHERE {listed ?1} AND ?2 IS NOT NULL AND o.state = 'dead'
ORDER BY +o.consumer, +o.message_id
ON CONFLICT DO NOTHING;

-- name: discard_dead
DELETE FROM inbox_stored AS o WHERE {listed ?1} AND state = 'dead' RETURNING consumer;
