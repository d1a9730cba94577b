-- Statements for the publish errors that do not count as rejections, for MySQL and MariaDB. The
-- PostgreSQL file documents their arguments and results.

-- The assignments run in order, so the first one reads the previous attempt.
-- name: record
INSERT INTO outbox_messages_errors (seq, attempt, last_error, first_failed_at, last_failed_at)
SELECT k.seq, k.attempt, k.error, {now}, {now}
FROM JSON_TABLE($1, '$[*]' COLUMNS (seq BIGINT PATH '$.seq', attempt INT PATH '$.attempt', error TEXT CHARACTER SET utf8mb4 PATH '$.error')) AS k
WHERE NOT {gone}
ON DUPLICATE KEY UPDATE first_failed_at = IF(VALUES(attempt) > outbox_messages_errors.attempt, first_failed_at, VALUES(first_failed_at)),
    attempt = VALUES(attempt), last_error = VALUES(last_error), last_failed_at = VALUES(last_failed_at);

-- name: read
WITH looked AS (SELECT seq FROM outbox_messages_errors FORCE INDEX (PRIMARY) ORDER BY seq DESC LIMIT $1)
SELECT k.seq, o.topic, o.message_id, k.last_error, k.first_failed_at, k.last_failed_at, {now}, (SELECT COUNT(*) FROM looked)
FROM looked AS g {error_row} {row outbox_messages} WHERE {failing};

-- name: sweep
SELECT k.seq, {gone} FROM outbox_messages_errors AS k WHERE k.seq > $1 ORDER BY k.seq LIMIT $2;

-- name: purge
DELETE k FROM {seqs $1} {error_row} WHERE {gone};

-- Joins the error k whose sequence number is g.seq.
-- part: error_row
STRAIGHT_JOIN outbox_messages_errors AS k FORCE INDEX (PRIMARY) ON k.seq = g.seq

-- part: failing
(o.finished_at IS NULL AND o.rejections = 0 AND o.attempt >= k.attempt)

-- part: gone
((SELECT {failing} FROM outbox_messages AS o WHERE o.seq = k.seq) IS NOT TRUE)
