-- Statements of package operator, which lists, finds and edits inbox messages, for PostgreSQL.
--
-- Times are microseconds since the Unix epoch.

-- Returns the failure records of messages that are not processed, most recent failure first. A record
-- under a processed ID is returned if it belongs to a different message in the retry queue.
--
-- Columns: consumer, message ID, topic, number of failed deliveries, last error, time of the first
-- failure and time of the last failure. Times are microseconds since the Unix epoch.
--
-- Arguments:
--   $1  consumer, or '' for any
--   $2  topic, or '' for any
--   $3  substring of the last error, or '' for any
--   $4  minimum time since the last failure, in microseconds
--   $5  maximum number of rows to return
--
-- The records are read by age, unless the consumer has fewer than 1,000. For a consumer with more,
-- the statement also reads the newer records of other consumers.
-- name: list_failures
WITH few AS MATERIALIZED (
    SELECT * FROM inbox_failures WHERE $1::text <> '' AND consumer = $1::text ORDER BY message_id LIMIT 1000
)
SELECT f.consumer, f.message_id, f.topic, f.attempts, f.last_error,
       (extract(epoch FROM f.first_failed_at) * 1000000)::bigint, (extract(epoch FROM f.last_failed_at) * 1000000)::bigint
FROM (SELECT * FROM few AS f WHERE (SELECT count(*) FROM few) < 1000 AND {failing}
      UNION ALL
      (SELECT * FROM inbox_failures AS f WHERE ($1::text = '' OR (SELECT count(*) FROM few) = 1000) AND {failing}
       ORDER BY f.last_failed_at DESC LIMIT $5::int)) AS f
ORDER BY f.last_failed_at DESC, f.attempts DESC LIMIT $5::int;

-- part: failing
($1::text = '' OR f.consumer = $1::text) AND ($2::text = '' OR f.topic = $2::text)
  AND ($3::text = '' OR strpos(f.last_error, $3::text) > 0)
  AND f.last_failed_at <= now() - $4::bigint * interval '1 microsecond'
  AND NOT EXISTS (SELECT FROM inbox_messages AS m WHERE m.consumer = f.consumer AND m.message_id = f.message_id AND (m.state = 'p') IS TRUE
                    AND NOT EXISTS (SELECT FROM inbox_stored AS o
                                    WHERE o.consumer = {retry_queue m.consumer} AND o.message_id = m.message_id AND NOT ({same_message o}) OFFSET 0)
                  OFFSET 0)

-- Returns one page of dead messages in sequence order. A dead message is omitted if a later delivery
-- of it was processed, was accepted or is being handled. The inbox row of a different message with its
-- ID does not hide it.
--
-- Columns: sequence number, consumer, topic, message ID, tenant, idempotency key, ordering key,
-- payload, metadata, content type, source, occurrence time, number of failed deliveries, last error
-- and the time when the message became dead. Times are microseconds since the Unix epoch.
--
-- Arguments:
--   $1  consumer, or '' for any
--   $2  topic, or '' for any
--   $3  substring of the last error, or '' for any
--   $4  minimum time since the message became dead, in microseconds
--   $5  sequence number after which the page starts
--   $6  maximum number of rows to return
--   $7  whether to return payloads
--   $8  tenant, or '' for any
-- name: list_dead
{dead_page SELECT d.seq FROM (SELECT $1::text AS consumer WHERE $1::text <> ''
                              UNION ALL
                              SELECT consumer FROM {consumers_by state FROM inbox_stored AS o WHERE {failed o}} AS k WHERE $1::text = '') AS k
    CROSS JOIN LATERAL (
        SELECT o.seq FROM inbox_stored AS o
        WHERE o.consumer = k.consumer AND {failed o} AND (o.state, o.seq) > ('dead', $5::bigint) AND o.state <= 'dead' AND {dead_fits}
        ORDER BY o.state, o.seq LIMIT $6::int) AS d};

-- The first rows of those that the query {1} selects.
-- part: dead_page
SELECT o.seq, o.consumer, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       CASE WHEN $7::boolean THEN o.payload END, o.metadata, o.content_type, o.source,
       (extract(epoch FROM CASE WHEN isfinite(o.occurred_at) THEN least(o.occurred_at, '9999-12-31') END) * 1000000)::bigint,
       o.rejections, o.last_error, (extract(epoch FROM o.finished_at) * 1000000)::bigint
FROM inbox_stored AS o
WHERE o.seq = ANY (ARRAY(SELECT seq FROM ({1} OFFSET 0) AS found ORDER BY seq LIMIT $6::int))
ORDER BY o.seq

-- part: dead_fits
(o.seq > $5::bigint
  AND ($1::text = '' OR o.consumer = $1::text) AND ($2::text = '' OR o.topic = $2::text)
  AND ($3::text = '' OR strpos(o.last_error, $3::text) > 0) AND ($8::text = '' OR o.tenant_id = $8::text)
  AND o.finished_at <= now() - $4::bigint * interval '1 microsecond'
  AND NOT EXISTS (SELECT FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id AND {same_message o} OFFSET 0)) IS TRUE

-- Returns one page of unfinished messages in sequence order: the messages in retry queues, and the
-- messages stored by Accept that have failed. A message in a retry queue may not have failed
-- itself, but be blocked by an earlier message with its ordering key. A row is omitted if another
-- delivery of its message has since been processed or accepted.
--
-- Columns: sequence number, consumer, topic, message ID, tenant, idempotency key, ordering key,
-- payload, metadata, content type, source, due time, number of failed deliveries, last error and
-- time of the last failure. Times are microseconds since the Unix epoch.
--
-- Arguments:
--   $1  suffix of retry queue names
--   $2  consumer, or '' for any
--   $3  topic, or '' for any
--   $4  substring of the last error, or '' for any
--   $5  minimum time since the last failure, in microseconds, or 0 for any
--   $6  sequence number after which the page starts
--   $7  maximum number of rows to return
--   $8  whether to return payloads
--   $9  tenant, or '' for any
-- name: list_retrying
{waiting_page SELECT d.seq FROM (SELECT unnest(ARRAY[$2::text, $2::text || $1::text]) AS consumer WHERE $2::text <> ''
                                 UNION ALL
                                 SELECT consumer FROM {consumers_by state FROM inbox_stored AS o WHERE {failed o}} AS k WHERE $2::text = '') AS k
    CROSS JOIN unnest(ARRAY['accepted', 'leased']) AS wanted(state) CROSS JOIN LATERAL (
        SELECT o.seq FROM inbox_stored AS o
        WHERE o.consumer = k.consumer AND {failed o} AND (o.state, o.seq) > (wanted.state, $6::bigint) AND o.state <= wanted.state AND {waiting_fits}
        ORDER BY o.state, o.seq LIMIT $7::int) AS d};

-- The first rows of those that the query {1} selects.
-- part: waiting_page
SELECT o.seq, {owner o.consumer}, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       CASE WHEN $8::boolean THEN o.payload END, o.metadata, o.content_type, o.source,
       (extract(epoch FROM least(greatest(o.due_at, '0001-01-01'), '9999-12-31')) * 1000000)::bigint, o.rejections, coalesce(o.last_error, ''),
       (extract(epoch FROM {last_failed}) * 1000000)::bigint
FROM inbox_stored AS o WHERE o.seq = ANY (ARRAY(SELECT seq FROM ({1}) AS found ORDER BY seq LIMIT $7::int))
ORDER BY o.seq

-- part: last_failed
(SELECT f.last_failed_at FROM inbox_failures AS f WHERE f.consumer = {owner o.consumer} AND f.message_id = o.message_id)

-- part: waiting_fits
(($2::text = '' OR {owner o.consumer} = $2::text) AND ($9::text = '' OR o.tenant_id = $9::text)
  AND ($3::text = '' OR o.topic = $3::text) AND ($4::text = '' OR strpos(o.last_error, $4::text) > 0)
  AND ($5::bigint = 0 OR {last_failed} <= now() - $5::bigint * interval '1 microsecond')
  AND NOT EXISTS (SELECT FROM inbox_messages AS m WHERE m.consumer = {owner o.consumer} AND m.message_id = o.message_id
                    AND (m.state = 'p' OR m.state = 'a' AND {is_retry_queue o.consumer})
                    AND (NOT {is_retry_queue o.consumer} OR {same_message o}) OFFSET 0)) IS TRUE

-- Makes retrying messages due immediately and returns the queue name of each. Messages that are
-- running or already due are not changed.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: retry_now
UPDATE inbox_stored SET due_at = now()
WHERE seq = ANY (ARRAY(SELECT r::text::bigint FROM json_array_elements($1::text::json) AS r))
  AND (state = 'accepted' AND last_error IS NOT NULL AND due_at > now()) IS TRUE
RETURNING consumer;

-- Returns the consumer and message ID of each inbox row that has the given tenant and idempotency
-- key.
--
-- Arguments: $1 tenant, $2 idempotency key.
-- name: find_inbox_rows_by_key
SELECT k.consumer, found.message_id
FROM {consumers_of inbox_messages} AS k CROSS JOIN LATERAL (SELECT * FROM {row_by_key m.consumer = k.consumer AND m.tenant_id = $1::text AND m.idempotency_key BETWEEN $2::text AND $2::text}) AS found
ORDER BY 1;

-- The next two statements return the errors of failed messages. Each reads a limited number of rows and
-- then filters them, so it can miss matching failures. If it reaches the limit, it reports this with an
-- extra row whose error is NULL.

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

-- The remaining statements edit a dead message before it is replayed.
--
-- Before an edit, the original message is saved as a second row in the same table, with a suffix such as "
-- (as it was 1)" on its consumer (inbox) or topic (outbox). That row is stored as processed or published,
-- so it is never delivered. Its finish time is set 30 days in the future. It is therefore purged after 30
-- days plus the retention of processed or published rows, or never if those rows are not purged.

-- Locks a dead inbox message for editing. It affects no row if the message is not dead.
--
-- Arguments: $1 sequence number.
-- name: lock_inbox_dead
UPDATE inbox_stored SET attempt = attempt WHERE seq = $1::bigint AND (state = 'dead') IS TRUE;

-- Saves a copy of an inbox message before it is edited, under its consumer name plus a numbered
-- suffix such as " (as it was 1)". It inserts nothing if an earlier edit has used that suffix, and
-- the caller then tries the next number.
--
-- Arguments:
--   $1  sequence number
--   $2  suffix for the copy's consumer
--   $3  editor's name and a newline, which are prepended to the copy's last error
-- name: save_inbox_original
INSERT INTO inbox_stored (consumer, topic, message_id, tenant_id, idempotency_key, ordering_key, payload, metadata, content_type, source, occurred_at,
                          rejections, last_error, state, due_at, finished_at)
SELECT o.consumer || $2::text, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key, o.payload, o.metadata, o.content_type, o.source, o.occurred_at,
       o.rejections, $3::text || o.last_error, 'processed', now(), now() + interval '30 days'
FROM inbox_stored AS o
WHERE o.seq = $1::bigint AND NOT EXISTS (SELECT FROM inbox_stored AS k WHERE k.consumer = o.consumer || $2::text AND k.message_id = o.message_id OFFSET 0);

-- Replaces the payload, the metadata or both of a dead inbox message.
--
-- Arguments:
--   $1  sequence number
--   $2  new payload, or NULL to keep it
--   $3  new metadata, or NULL to keep it
-- name: edit_inbox_dead
UPDATE inbox_stored SET payload = coalesce($2::bytea, payload), metadata = coalesce($3::text, metadata) WHERE seq = $1::bigint AND (state = 'dead') IS TRUE;

-- Returns the copy of a dead inbox message that save_inbox_original saved before an edit. The columns are
-- those of list_dead, except that the last is the time of the edit, which the saved row stores in due_at.
--
-- Arguments:
--   $1  sequence number of the saved row
--   $2  text that marks a saved version in the consumer column (rowformat.OriginalMark)
-- name: read_inbox_original
SELECT o.seq, o.consumer, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key, o.payload, o.metadata, o.content_type, o.source,
       (extract(epoch FROM CASE WHEN isfinite(o.occurred_at) THEN least(o.occurred_at, '9999-12-31') END) * 1000000)::bigint,
       o.rejections, o.last_error, (extract(epoch FROM o.due_at) * 1000000)::bigint
FROM inbox_stored AS o WHERE o.seq = $1::bigint AND (o.state = 'processed') IS TRUE AND strpos(o.consumer, $2::text) > 0;
