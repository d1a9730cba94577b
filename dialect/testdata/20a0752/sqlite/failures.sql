-- Statements that read why messages failed, the latest first, for SQLite. They look at so many rows and no more, whatever they look for: a row
-- without an error says that there are more. The table names are the defaults; the library puts the configured ones in their place.

-- Dead messages of the inbox: number, consumer, topic, message id, error, and since when and when they last failed. One that was handled later is dead no more.
-- ?1 consumer or '', ?2 topic or '', ?3 part of the error or '', ?4 age in microseconds, ?5 rows to look at.
-- name: dead_errors
WITH looked AS MATERIALIZED (
    SELECT seq, consumer, topic, message_id, last_error, finished_at FROM inbox_stored
    WHERE state = 'dead' AND state IN ('processed', 'dead') AND finished_at <= CAST(unixepoch('subsec') * 1000000 AS INTEGER) - ?4
    ORDER BY finished_at DESC, seq DESC LIMIT ?5
)
SELECT o.seq, o.consumer, o.topic, o.message_id, o.last_error, o.finished_at, o.finished_at AS at
FROM looked AS o
WHERE (?1 = '' OR o.consumer = ?1) AND (?2 = '' OR o.topic = ?2) AND (?3 = '' OR instr(o.last_error, ?3) > 0)
  AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id)
UNION ALL
SELECT 0, '', '', '', NULL, NULL, NULL WHERE (SELECT count(*) FROM looked) >= ?5
ORDER BY at DESC, 1;

-- The same of deliveries that have failed, of messages that are not handled.
-- name: failing_errors
WITH looked AS MATERIALIZED (
    SELECT consumer, topic, message_id, last_error, first_failed_at, last_failed_at FROM inbox_failures
    WHERE last_failed_at <= CAST(unixepoch('subsec') * 1000000 AS INTEGER) - ?4 ORDER BY last_failed_at DESC LIMIT ?5
)
SELECT 0, o.consumer, o.topic, o.message_id, o.last_error, o.first_failed_at, o.last_failed_at AS at
FROM looked AS o
WHERE (?1 = '' OR o.consumer = ?1) AND (?2 = '' OR o.topic = ?2) AND (?3 = '' OR instr(o.last_error, ?3) > 0)
  AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id AND m.state = 'p')
UNION ALL
SELECT 0, '', '', '', NULL, NULL, NULL WHERE (SELECT count(*) FROM looked) >= ?5
ORDER BY at DESC, 1;

-- Messages of the outbox that the broker has refused: number, topic, message id, error, whether they are dead, and when they died or are due, at most the time now.
-- No index tells those that are published again from others that wait. ?1 topic or '', ?2 part of the error or '', ?3 age in microseconds, ?4 rows to
-- look at, of the dead, of those that wait, and of those that do with an ordering key.
-- name: refused
WITH dead AS MATERIALIZED (
    SELECT seq, topic, message_id, last_error, true AS dead, finished_at AS since FROM outbox_messages
    WHERE state = 'dead' AND state IN ('forwarded', 'dead') ORDER BY finished_at DESC, seq DESC LIMIT ?4
), free AS MATERIALIZED (
    SELECT seq, topic, message_id, CASE WHEN rejections > 0 THEN last_error END AS last_error, false AS dead, due_at AS since FROM outbox_messages
    WHERE state = 'pending' AND ordering_key IS NULL ORDER BY due_at, seq LIMIT ?4
), keyed AS MATERIALIZED (
    SELECT seq, topic, message_id, CASE WHEN rejections > 0 THEN last_error END AS last_error, false AS dead, due_at AS since FROM outbox_messages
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
ORDER BY at DESC, 1;
