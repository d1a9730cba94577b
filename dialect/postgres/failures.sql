-- Statements that return the errors of failed messages, most recent first, for PostgreSQL. Times
-- are microseconds since the Unix epoch.
--
-- Each statement reads a limited number of rows and then filters them, so it can miss matching
-- failures. If it reaches the limit, it reports this with an extra row whose error is NULL.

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
WITH looked AS MATERIALIZED (
    SELECT seq, consumer, topic, message_id, tenant_id, idempotency_key, digest, last_error, finished_at FROM inbox_stored
    WHERE state = 'dead' AND NOT stripped AND finished_at <= now() - $4::bigint * interval '1 microsecond'
    ORDER BY finished_at DESC, seq DESC LIMIT $5::int
)
SELECT o.seq, o.consumer, o.topic, o.message_id, o.last_error, (extract(epoch FROM o.finished_at) * 1000000)::bigint, (extract(epoch FROM o.finished_at) * 1000000)::bigint AS at
FROM looked AS o
WHERE ($1::text = '' OR o.consumer = $1::text) AND ($2::text = '' OR o.topic = $2::text) AND ($3::text = '' OR strpos(o.last_error, $3::text) > 0)
  AND NOT EXISTS (SELECT FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id AND {same_message o} OFFSET 0)
UNION ALL
SELECT 0, '', '', '', NULL, NULL, NULL WHERE (SELECT count(*) FROM looked) >= $5::int
ORDER BY at DESC, 1;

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
WITH failing AS MATERIALIZED (
    SELECT consumer, topic, message_id, last_error, first_failed_at, last_failed_at FROM inbox_failures
    WHERE last_failed_at <= now() - $4::bigint * interval '1 microsecond' ORDER BY last_failed_at DESC LIMIT $5::int
), expired AS MATERIALIZED (
    SELECT {owner s.consumer} AS consumer, s.topic, s.message_id, {reported_error} AS last_error, s.first_expired_at, s.last_expired_at
    FROM inbox_stored AS s WHERE s.expired_leases IS NOT NULL ORDER BY s.seq DESC LIMIT $5::int
)
SELECT 0::bigint, o.consumer, o.topic, o.message_id, o.last_error, (extract(epoch FROM least(o.first_failed_at, o.last_failed_at)) * 1000000)::bigint, (extract(epoch FROM o.last_failed_at) * 1000000)::bigint
FROM (SELECT * FROM failing
      UNION ALL
      SELECT * FROM expired WHERE last_error IS NOT NULL AND last_expired_at <= now() - $4::bigint * interval '1 microsecond') AS o
WHERE ($1::text = '' OR o.consumer = $1::text) AND ($2::text = '' OR o.topic = $2::text) AND ($3::text = '' OR strpos(o.last_error, $3::text) > 0)
  AND NOT EXISTS (SELECT FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id AND (m.state = 'p') IS TRUE
                    AND NOT EXISTS (SELECT 1 FROM inbox_stored AS r WHERE r.consumer = {retry_queue o.consumer} AND r.message_id = o.message_id AND NOT ({same_message r}) OFFSET 0) OFFSET 0)
UNION ALL
SELECT 0, '', '', '', NULL, NULL, NULL WHERE (SELECT count(*) FROM failing) >= $5::int OR (SELECT count(*) FROM expired) >= $5::int;

-- The error to report for the row s, whose lease has expired. The text is that of delivery.ExpiredLeasesError.
-- part: reported_error
CASE WHEN {only_waited s} THEN 'the lease expired before the delivery finished; the process may have crashed (expired leases: ' || s.expired_leases || ')'
     ELSE s.last_error END

-- Whether the row {1} holds a broker's message that has never failed.
-- part: only_waited
({1}.last_error IS NULL AND {is_retry_queue {1}.consumer})

-- Returns the sequence number and the number of expired leases of each given row that has had any.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: count_expired_leases
SELECT seq, expired_leases FROM inbox_stored
WHERE seq = ANY (ARRAY(SELECT json_array_elements_text($1::text::json)::bigint)) AND expired_leases IS NOT NULL;

-- Counts an expired lease, stores an error, ends the new lease and makes the row due after "delay"
-- microseconds. Only rows whose lease token is still current are affected. As after a nack, the row's
-- failure count grows, but no attempt is counted. A message that has only waited gets neither an error
-- nor a failure.
--
-- Arguments: $1 JSON array of {seq, lease_token, delay, error}.
-- name: back_off_expired_leases
WITH g AS MATERIALIZED (
    SELECT * FROM json_to_recordset($1::text::json) AS l(seq bigint, lease_token text, delay bigint, error text)
)
UPDATE inbox_stored AS o
SET state = 'accepted', lease_token = NULL, lease_owner = NULL, lease_until = NULL, last_error = CASE WHEN NOT {only_waited o} THEN g.error END,
    due_at = now() + g.delay * interval '1 microsecond', rejections = o.rejections + CASE WHEN {only_waited o} THEN 0 ELSE 1 END,
    expired_leases = coalesce(o.expired_leases, 0) + 1, first_expired_at = coalesce(o.first_expired_at, now()), last_expired_at = now()
FROM g
WHERE o.seq = ANY (ARRAY(SELECT seq FROM g)) AND o.seq = g.seq AND o.lease_token = g.lease_token;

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
WITH dead AS MATERIALIZED (
    SELECT seq, topic, message_id, last_error, true AS dead, finished_at AS since, attempt FROM outbox_messages
    WHERE state = 'dead' AND finished_at IS NOT NULL ORDER BY finished_at DESC, seq DESC LIMIT $4::int
), free AS MATERIALIZED (
    SELECT seq, topic, message_id, CASE WHEN rejections > 0 THEN last_error END AS last_error, false AS dead, due_at AS since, attempt FROM outbox_messages
    WHERE state = 'pending' AND ordering_key IS NULL ORDER BY due_at, seq LIMIT $4::int
), keyed AS MATERIALIZED (
    SELECT seq, topic, message_id, CASE WHEN rejections > 0 THEN last_error END AS last_error, false AS dead, due_at AS since, attempt FROM outbox_messages
    WHERE state IN ('pending', 'leased') AND ordering_key IS NOT NULL ORDER BY ordering_key, seq LIMIT $4::int
)
SELECT o.seq, o.topic, o.message_id, o.last_error, o.dead, (extract(epoch FROM least(greatest(o.since, '0001-01-01'), now())) * 1000000)::bigint AS at
FROM (SELECT * FROM dead UNION ALL SELECT * FROM free UNION ALL SELECT * FROM keyed) AS o
WHERE o.last_error IS NOT NULL AND ($1::text = '' OR o.topic = $1::text) AND ($2::text = '' OR strpos(o.last_error, $2::text) > 0)
  AND ($3::bigint = 0 OR o.since <= now() - $3::bigint * interval '1 microsecond')
UNION ALL
SELECT 0, '', '', NULL, true, NULL WHERE (SELECT count(*) FROM dead) >= $4::int
UNION ALL
SELECT 0, '', '', NULL, false, NULL WHERE greatest((SELECT count(*) FROM free), (SELECT count(*) FROM keyed)) >= $4::int
UNION ALL
SELECT 1, '', '', NULL, false, NULL
WHERE EXISTS (SELECT 1 FROM free WHERE attempt > 0) OR EXISTS (SELECT 1 FROM keyed WHERE attempt > 0)
   OR (SELECT seq FROM outbox_messages WHERE state = 'leased' AND ordering_key IS NULL ORDER BY lease_until, seq LIMIT 1) IS NOT NULL
ORDER BY at DESC, 1;

-- Moves the first failure of each of a consumer's messages forward by the length of a pause that ends
-- now, so that the pause does not count toward the message's grace period.
--
-- Arguments: $1 consumer, $2 start of the pause, in microseconds since the Unix epoch.
-- name: extend_grace
UPDATE inbox_failures
SET first_failed_at = least(now(), first_failed_at + (now() - (timestamptz 'epoch' + $2::bigint * interval '1 microsecond')))
WHERE consumer = $1::text;
