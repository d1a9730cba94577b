-- Statements of failures and dead messages, for SQLite. What they do is said in the file of the same
-- name for PostgreSQL. The table names are the defaults; the library puts the configured ones in
-- their place.

-- name: fail
INSERT INTO inbox_failures AS f (consumer, message_id, topic, attempts, last_error)
VALUES (?1, ?2, ?3, max(1, ?5), ?4)
ON CONFLICT (consumer, message_id) DO UPDATE
SET topic = excluded.topic, attempts = f.attempts + ?5, last_error = excluded.last_error, last_failed_at = excluded.last_failed_at
RETURNING attempts;

-- name: uncount
UPDATE inbox_failures SET attempts = attempts - 1 WHERE consumer = ?1 AND message_id = ?2 AND attempts > 1;

-- name: uncount_last
DELETE FROM inbox_failures WHERE consumer = ?1 AND message_id = ?2 AND attempts = 1;

-- name: forget
DELETE FROM inbox_failures WHERE consumer = ?1 AND message_id = ?2;

-- name: failures
SELECT f.consumer, f.message_id, f.topic, f.attempts, f.last_error, f.first_failed_at, f.last_failed_at
FROM inbox_failures AS f
WHERE (?1 = '' OR f.consumer = ?1) AND (?2 = '' OR f.topic = ?2) AND (?3 = '' OR instr(f.last_error, ?3) > 0)
  AND f.last_failed_at <= CAST(unixepoch('subsec') * 1000000 AS INTEGER) - ?4
  AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = f.consumer AND m.message_id = f.message_id AND m.state = 'p')
ORDER BY f.last_failed_at DESC, f.attempts DESC LIMIT ?5;

-- name: purge_rest
DELETE FROM inbox_stored
WHERE state = 'dead'
  AND (consumer, message_id) IN (SELECT g.value ->> 'consumer', g.value ->> 'id' FROM json_each(?1) AS g);

-- name: purge_rest_failures
DELETE FROM inbox_failures
WHERE (consumer, message_id) IN (SELECT g.value ->> 'consumer', g.value ->> 'id' FROM json_each(?1) AS g);

-- name: purge_failures
DELETE FROM inbox_failures
WHERE rowid IN (
    SELECT rowid FROM inbox_failures
    WHERE last_failed_at < CAST(unixepoch('subsec') * 1000000 AS INTEGER) - ?1
    ORDER BY last_failed_at
    LIMIT ?2);

-- name: unstage
DELETE FROM inbox_messages WHERE consumer = ?1 AND message_id = ?2;

-- name: bury
INSERT INTO inbox_stored (consumer, message_id, state, topic, payload, metadata, last_error, rejections, tenant_id,
                          idempotency_key, finished_at)
VALUES (?1, ?2, 'dead', ?3, ?4, ?5, ?6, ?7, ?8, ?9, CAST(unixepoch('subsec') * 1000000 AS INTEGER))
ON CONFLICT (consumer, message_id) DO UPDATE
SET state = 'dead', topic = excluded.topic, payload = excluded.payload, metadata = excluded.metadata, last_error = excluded.last_error,
    rejections = excluded.rejections, tenant_id = excluded.tenant_id, idempotency_key = excluded.idempotency_key,
    ordering_key = NULL, content_type = NULL, source = NULL, occurred_at = NULL, finished_at = excluded.finished_at;

-- name: consumers
WITH RECURSIVE known(consumer) AS (
    SELECT min(consumer) FROM inbox_stored
    UNION ALL
    SELECT (SELECT min(o.consumer) FROM inbox_stored AS o WHERE o.consumer > known.consumer)
    FROM known WHERE known.consumer IS NOT NULL
)
SELECT consumer FROM known WHERE consumer IS NOT NULL;

-- name: list_dead
SELECT o.seq, o.consumer, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       CASE WHEN ?7 THEN o.payload END, o.metadata, o.content_type, o.source, o.occurred_at,
       o.rejections, o.last_error, o.finished_at
FROM inbox_stored AS o
WHERE o.state = 'dead' AND o.state IN ('processed', 'dead') AND o.seq > ?5
  AND (?1 = '' OR o.consumer = ?1) AND (?2 = '' OR o.topic = ?2) AND (?3 = '' OR instr(o.last_error, ?3) > 0)
  AND o.finished_at <= CAST(unixepoch('subsec') * 1000000 AS INTEGER) - ?4
  AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id)
ORDER BY o.seq LIMIT ?6;

-- name: replay_ledger
INSERT INTO inbox_messages (state, consumer, message_id, tenant_id, idempotency_key)
SELECT 'a', o.consumer, o.message_id, o.tenant_id, o.idempotency_key FROM inbox_stored AS o
WHERE ?2 IS NOT NULL AND o.seq IN (SELECT value FROM json_each(?1)) AND o.state = 'dead'
ORDER BY o.consumer, o.message_id
ON CONFLICT DO NOTHING;

-- name: replay_failures
DELETE FROM inbox_failures
WHERE (consumer, message_id) IN (
    SELECT o.consumer, o.message_id FROM inbox_stored AS o
    JOIN inbox_messages AS m ON m.consumer = o.consumer AND m.message_id = o.message_id AND m.state = 'a'
    WHERE o.seq IN (SELECT value FROM json_each(?1)) AND o.state = 'dead');

-- name: replay
UPDATE inbox_stored AS o
SET seq = d.number, state = 'accepted', due_at = CAST(unixepoch('subsec') * 1000000 AS INTEGER), attempt = 0, rejections = 0,
    finished_at = NULL
FROM (SELECT s.seq AS old, (SELECT max(seq) FROM inbox_stored) + row_number() OVER (ORDER BY s.seq) AS number
      FROM inbox_stored AS s
      JOIN inbox_messages AS m ON m.consumer = s.consumer AND m.message_id = s.message_id AND m.state = 'a'
      WHERE s.seq IN (SELECT value FROM json_each(?1)) AND s.state = 'dead') AS d
WHERE o.seq = d.old
RETURNING consumer;

-- name: discard_dead
DELETE FROM inbox_stored WHERE seq IN (SELECT value FROM json_each(?1)) AND state = 'dead' RETURNING consumer;
