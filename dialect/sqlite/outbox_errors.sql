-- Statements for the publish errors that do not count as rejections, for SQLite. The PostgreSQL file
-- documents their arguments and results.

-- name: record
INSERT INTO outbox_messages_errors AS e (seq, attempt, last_error, first_failed_at, last_failed_at)
SELECT k.seq, k.attempt, k.error, {now}, {now}
FROM (SELECT value ->> 'seq' AS seq, value ->> 'attempt' AS attempt, value ->> 'error' AS error FROM json_each(?1)) AS k
WHERE NOT {gone}
ON CONFLICT (seq) DO UPDATE
SET first_failed_at = iif(excluded.attempt > e.attempt, e.first_failed_at, excluded.first_failed_at),
    attempt = excluded.attempt, last_error = excluded.last_error, last_failed_at = excluded.last_failed_at;

-- name: read
WITH looked AS MATERIALIZED (SELECT * FROM outbox_messages_errors ORDER BY seq DESC LIMIT ?1)
SELECT k.seq, o.topic, o.message_id, k.last_error, k.first_failed_at, k.last_failed_at, {now}, (SELECT count(*) FROM looked)
FROM looked AS k CROSS JOIN outbox_messages AS o WHERE {seq o} = k.seq AND {failing};

-- name: sweep
SELECT k.seq, {gone} FROM outbox_messages_errors AS k WHERE k.seq > ?1 ORDER BY k.seq LIMIT ?2;

-- name: purge
DELETE FROM outbox_messages_errors AS k WHERE {seq k} IN (SELECT value FROM json_each(?1)) AND {gone};

-- part: failing
(o.finished_at IS NULL AND o.rejections = 0 AND o.attempt >= k.attempt)

-- part: gone
((SELECT {failing} FROM outbox_messages AS o WHERE o.seq = k.seq) IS NOT TRUE)
