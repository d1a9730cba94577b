-- Statements that return the errors of failed messages, most recent first, for MySQL and MariaDB.
-- The contracts are in ../postgres/failures.sql.

-- Whether the row o matches the consumer, topic and error filters $1 to $3.
-- part: asked
(LENGTH($1) = 0 OR o.consumer = $1) AND (LENGTH($2) = 0 OR o.topic = $2) AND (LENGTH($3) = 0 OR LOCATE($3, o.last_error) > 0)

-- An extra result row with a NULL error. It is returned only if the statement reached its limit of
-- $5 examined rows, and tells the caller that there may be more failures.
-- part: more
SELECT 0, '', '', '', NULL, NULL, NULL FROM looked HAVING COUNT(*) = $5

-- name: list_dead_errors
WITH looked AS (
    SELECT seq FROM inbox_stored FORCE INDEX (inbox_stored_finished)
    WHERE state = 'dead' AND stripped = FALSE AND finished_at <= {now} - $4 ORDER BY finished_at DESC, seq DESC LIMIT $5
)
SELECT o.seq, o.consumer, o.topic, o.message_id, o.last_error, o.finished_at, o.finished_at AS at
FROM looked AS g {row inbox_stored}
WHERE {asked} AND (SELECT m.state FROM inbox_messages AS m WHERE (m.consumer, m.message_id) = (o.consumer, o.message_id) AND {same_message o}) IS NULL
UNION ALL {more}
ORDER BY at DESC, seq;

-- name: list_failing_errors
WITH failing AS (
    SELECT consumer, message_id FROM inbox_failures FORCE INDEX (inbox_failures_age)
    WHERE last_failed_at <= {now} - $4 ORDER BY last_failed_at DESC LIMIT $5
), expired AS (
    SELECT seq FROM inbox_stored FORCE INDEX (inbox_stored_lapsed) WHERE last_expired_at <= {now} - $4 ORDER BY last_expired_at DESC LIMIT $5
)
SELECT 0, o.consumer, o.topic, o.message_id, o.last_error, LEAST(o.first_failed_at, o.last_failed_at), o.last_failed_at
FROM failing AS g STRAIGHT_JOIN inbox_failures AS o FORCE INDEX (PRIMARY) ON o.consumer = g.consumer AND o.message_id = g.message_id
WHERE {asked} AND NOT ((SELECT m.state FROM inbox_messages AS m WHERE (m.consumer, m.message_id) = (o.consumer, o.message_id) AND (
        SELECT 1 FROM inbox_stored AS x FORCE INDEX (inbox_stored_id)
        WHERE x.consumer = {retry_queue o.consumer} AND x.message_id = o.message_id AND NOT ({same_message x}) LIMIT 1) IS NULL) <=> 'p')
UNION ALL
SELECT 0, {owner s.consumer}, s.topic, s.message_id, {reported_error}, s.first_expired_at, s.last_expired_at
FROM expired AS g STRAIGHT_JOIN inbox_stored AS s FORCE INDEX (PRIMARY) ON s.seq = g.seq
WHERE {reported_error} IS NOT NULL
  AND (LENGTH($1) = 0 OR {owner s.consumer} = $1) AND (LENGTH($2) = 0 OR s.topic = $2) AND (LENGTH($3) = 0 OR LOCATE($3, {reported_error}) > 0)
  AND NOT ((SELECT m.state FROM inbox_messages AS m WHERE (m.consumer, m.message_id) = ({owner s.consumer}, s.message_id) AND {same_message s}) <=> 'p')
UNION ALL
SELECT 0, '', '', '', NULL, NULL, NULL FROM DUAL WHERE (SELECT COUNT(*) FROM failing) >= $5 OR (SELECT COUNT(*) FROM expired) >= $5;

-- part: reported_error
CASE WHEN {only_waited s} THEN CONCAT('the lease expired before the delivery finished; the process may have crashed (expired leases: ', s.expired_leases, ')')
     ELSE s.last_error END

-- part: only_waited
({1}.last_error IS NULL AND {is_retry_queue {1}.consumer})

-- name: count_expired_leases
SELECT o.seq, o.expired_leases FROM {seqs $1} {row inbox_stored} WHERE o.expired_leases IS NOT NULL;

-- name: back_off_expired_leases
UPDATE {leases} {row inbox_stored}
SET o.state = 'accepted', {unleased}, o.last_error = CASE WHEN NOT {only_waited o} THEN g.error END,
    o.due_at = {now} + g.delay, o.rejections = o.rejections + CASE WHEN {only_waited o} THEN 0 ELSE 1 END,
    o.expired_leases = COALESCE(o.expired_leases, 0) + 1, o.first_expired_at = COALESCE(o.first_expired_at, {now}), o.last_expired_at = {now}
WHERE o.lease_token = g.lease_token;

-- name: list_publish_errors
WITH dead AS (
    SELECT seq, 1 AS dead FROM outbox_messages FORCE INDEX (outbox_messages_finished) WHERE state = 'dead' ORDER BY finished_at DESC, seq DESC LIMIT $4
), free AS (
    SELECT seq, 0 AS dead FROM outbox_messages FORCE INDEX (outbox_messages_due) WHERE state = 'pending' AND ordering_key IS NULL ORDER BY due_at, seq LIMIT $4
), keyed AS (
    SELECT seq, 0 AS dead FROM outbox_messages FORCE INDEX (outbox_messages_order) WHERE lane >= '' ORDER BY lane, seq LIMIT $4
)
SELECT o.seq, o.topic, o.message_id, o.last_error, g.dead, LEAST(COALESCE(o.finished_at, o.due_at), {now}) AS at
FROM (SELECT * FROM dead UNION ALL SELECT * FROM free UNION ALL SELECT * FROM keyed) AS g {row outbox_messages}
WHERE (g.dead OR o.rejections > 0) AND o.last_error IS NOT NULL
  AND (LENGTH($1) = 0 OR o.topic = $1) AND (LENGTH($2) = 0 OR LOCATE($2, o.last_error) > 0) AND ($3 = 0 OR COALESCE(o.finished_at, o.due_at) <= {now} - $3)
UNION ALL SELECT 0, '', '', NULL, 1, NULL FROM dead HAVING COUNT(*) = $4
UNION ALL SELECT 0, '', '', NULL, 0, NULL FROM free HAVING COUNT(*) = $4
UNION ALL SELECT 0, '', '', NULL, 0, NULL FROM keyed HAVING COUNT(*) = $4
UNION ALL SELECT 1, '', '', NULL, 0, NULL FROM DUAL
WHERE (SELECT 1 FROM (SELECT * FROM free UNION ALL SELECT * FROM keyed) AS g {row outbox_messages} WHERE o.attempt > 0 LIMIT 1) IS NOT NULL
   OR (SELECT 1 FROM outbox_messages FORCE INDEX (outbox_messages_due) WHERE state = 'leased' AND ordering_key IS NULL LIMIT 1) IS NOT NULL
ORDER BY at DESC, seq;

-- The rows are updated by primary key, which locks no gap at Repeatable Read. If there are 1,000 or more,
-- they are updated as a range, because their list could exceed max_allowed_packet.
-- name: extend_grace
{whole} SELECT {as_messages}, COUNT(*) < 1000 INTO @inbox_held, @inbox_few
FROM (SELECT consumer, message_id FROM inbox_failures FORCE INDEX (PRIMARY) WHERE consumer = $1 LIMIT 1000) AS failed;
UPDATE {found @inbox_held} STRAIGHT_JOIN inbox_failures AS f {of_found f} SET {extended} WHERE @inbox_few;
UPDATE inbox_failures AS f SET {extended} WHERE f.consumer = IF(@inbox_few, NULL, $1);

-- part: extended
f.first_failed_at = LEAST({now}, f.first_failed_at + {now} - $2)
