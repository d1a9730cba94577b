-- Statements that return the errors of failed messages, most recent first, for MySQL and MariaDB.
-- Times are microseconds since the Unix epoch.
--
-- Each statement reads a limited number of rows and then filters them, so it can miss matching
-- failures. If it reaches the limit, it reports this with an extra row whose error is NULL.

-- Whether the row o matches the consumer, topic and error filters $1 to $3.
-- part: asked
(LENGTH($1) = 0 OR o.consumer = $1) AND (LENGTH($2) = 0 OR o.topic = $2) AND (LENGTH($3) = 0 OR LOCATE($3, o.last_error) > 0)

-- An extra result row with a NULL error. It is returned only if the statement reached its limit of
-- $5 examined rows, and tells the caller that there may be more failures.
-- part: more
SELECT 0, '', '', '', NULL, NULL, NULL FROM looked HAVING COUNT(*) = $5

-- Returns the last errors of dead inbox messages. A dead message is omitted if its duplicate has a
-- row in inbox_messages, which means that a later delivery of it was processed, was accepted or is
-- being handled.
--
-- Columns: sequence number, consumer, topic, message ID, error, first failure time and last failure
-- time. Both times are the time when the message became dead.
--
-- Arguments:
--   $1  consumer, or '' for any
--   $2  topic, or '' for any
--   $3  substring of the last error, or '' for any
--   $4  minimum time since the message became dead, in microseconds
--   $5  maximum number of rows to examine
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

-- Returns the last errors of inbox messages that are not processed, and have a failure record or an
-- expired lease. The columns are those of list_dead_errors, with sequence number 0 and the actual times of
-- the first and last failure. The rows are unordered, and a message can have two.
--
-- Arguments:
--   $1  consumer, or '' for any
--   $2  topic, or '' for any
--   $3  substring of the last error, or '' for any
--   $4  minimum time since the last failure, in microseconds
--   $5  maximum number of rows to examine, applied separately to failure records and expired leases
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

-- The error to report for the row s, whose lease has expired. The text is that of delivery.ExpiredLeasesError.
-- part: reported_error
CASE WHEN {only_waited s} THEN CONCAT('the lease expired before the delivery finished; the process may have crashed (expired leases: ', s.expired_leases, ')')
     ELSE s.last_error END

-- Whether the row {1} holds a broker's message that has never failed.
-- part: only_waited
({1}.last_error IS NULL AND {is_retry_queue {1}.consumer})

-- Returns the sequence number and the number of expired leases of each given row that has had any.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: count_expired_leases
SELECT o.seq, o.expired_leases FROM {seqs $1} {row inbox_stored} WHERE o.expired_leases IS NOT NULL;

-- Counts an expired lease, stores an error, ends the new lease and makes the row due after "delay"
-- microseconds. Only rows whose lease token is still current are affected. As after a nack, the row's
-- failure count grows, but no attempt is counted. A message that has only waited gets neither an error
-- nor a failure.
--
-- Arguments: $1 JSON array of {seq, lease_token, delay, error}.
-- name: back_off_expired_leases
UPDATE {leases} {row inbox_stored}
SET o.state = 'accepted', {unleased}, o.last_error = CASE WHEN NOT {only_waited o} THEN g.error END,
    o.due_at = {now} + g.delay, o.rejections = o.rejections + CASE WHEN {only_waited o} THEN 0 ELSE 1 END,
    o.expired_leases = COALESCE(o.expired_leases, 0) + 1, o.first_expired_at = COALESCE(o.first_expired_at, {now}), o.last_expired_at = {now}
WHERE o.lease_token = g.lease_token;

-- Returns the last errors of outbox messages that failed to publish and are dead or retrying.
--
-- Columns: sequence number, topic, message ID, error, whether the message is dead, and a time. For
-- a dead message, this is the time when it became dead. Otherwise it is the due time, capped at the
-- current time.
--
-- Arguments:
--   $1  topic, or '' for any
--   $2  substring of the last error, or '' for any
--   $3  minimum age of the returned time, in microseconds, or 0 for any
--   $4  maximum number of rows to examine
--
-- No index separates retrying rows from other unfinished rows, so the statement examines both. The
-- limit applies separately to dead rows, unclaimed rows without an ordering key, and unfinished
-- rows with an ordering key. If a limit is reached, the result includes an extra row with a NULL
-- error, which means that there may be more failures. Its dead column is true if the limit on dead
-- rows was reached, and false for the other limits.
--
-- An extra row with a NULL error and the sequence number 1 means that an unfinished row has been
-- attempted. Only such rows can have an outage error.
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

-- Moves the first failure of each of a consumer's messages forward by the length of a pause that ends
-- now, so that the pause does not count toward the message's grace period.
--
-- Arguments: $1 consumer, $2 start of the pause, in microseconds since the Unix epoch.
--
-- The rows are updated by primary key, which locks no gap at Repeatable Read. If there are 1,000 or
-- more, they are updated as a range, because their list could exceed max_allowed_packet.
-- name: extend_grace
{whole} SELECT {as_messages}, COUNT(*) < 1000 INTO @inbox_held, @inbox_few
FROM (SELECT consumer, message_id FROM inbox_failures FORCE INDEX (PRIMARY) WHERE consumer = $1 LIMIT 1000) AS failed;
UPDATE {found @inbox_held} STRAIGHT_JOIN inbox_failures AS f {of_found f} SET {extended} WHERE @inbox_few;
UPDATE inbox_failures AS f SET {extended} WHERE f.consumer = IF(@inbox_few, NULL, $1);

-- part: extended
f.first_failed_at = LEAST({now}, f.first_failed_at + {now} - $2)
