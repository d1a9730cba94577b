-- Statements that find, list and edit outbox messages for an operator, for PostgreSQL.
--
-- Times are microseconds since the Unix epoch.

-- Returns every outbox row with the given message ID, across all topics.
--
-- Columns: topic, message ID, state, sequence number, tenant, idempotency key, number of
-- rejections, last error, due time, finish time, lease expiry, current time and whether the row is erased.
--
-- Arguments: $1 message ID.
--
-- No index starts with the message ID, so the statement skips from one topic to the next in an index.
-- name: find_outbox_rows_by_id
SELECT o.topic, o.message_id, o.state, o.seq, o.tenant_id, coalesce(o.idempotency_key, ''), o.rejections, coalesce(o.last_error, ''),
       (extract(epoch FROM least(greatest(o.due_at, '0001-01-01'), '9999-12-31')) * 1000000)::bigint,
       (extract(epoch FROM o.finished_at) * 1000000)::bigint, (extract(epoch FROM o.lease_until) * 1000000)::bigint,
       (extract(epoch FROM statement_timestamp()) * 1000000)::bigint, o.erased_at IS NOT NULL
FROM {topics_by message_id FROM outbox_messages} AS k CROSS JOIN LATERAL (
    SELECT * FROM outbox_messages WHERE topic = k.topic AND message_id = $1::text OFFSET 0) AS o
ORDER BY 1, 4;

-- Returns the outbox row that has the given idempotency key, with the same columns as find_outbox_rows_by_id.
--
-- Arguments: $1 tenant, $2 idempotency key.
-- name: find_outbox_row_by_key
SELECT o.topic, o.message_id, o.state, o.seq, o.tenant_id, coalesce(o.idempotency_key, ''), o.rejections, coalesce(o.last_error, ''),
       (extract(epoch FROM least(greatest(o.due_at, '0001-01-01'), '9999-12-31')) * 1000000)::bigint,
       (extract(epoch FROM o.finished_at) * 1000000)::bigint, (extract(epoch FROM o.lease_until) * 1000000)::bigint,
       (extract(epoch FROM statement_timestamp()) * 1000000)::bigint, o.erased_at IS NOT NULL
FROM outbox_messages AS o WHERE o.tenant_id = $1::text AND o.idempotency_key = $2::text;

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

-- Makes scheduled or retrying outbox messages due immediately, and returns their sequence numbers.
-- Messages that are running, finished or already due are not changed.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: make_due_now
UPDATE outbox_messages SET due_at = now()
WHERE seq = ANY (ARRAY(SELECT r::text::bigint FROM json_array_elements($1::text::json) AS r)) AND state = 'pending' AND due_at > now()
RETURNING seq;

-- The remaining statements edit a dead message before it is requeued. inbox_operator.sql explains how the
-- original is saved.

-- Locks a dead outbox message for editing. It affects no row if the message is not dead.
--
-- Arguments: $1 sequence number.
-- name: lock_outbox_dead
UPDATE outbox_messages SET attempt = attempt WHERE seq = $1::bigint AND (state = 'dead') IS TRUE;

-- Saves a copy of an outbox message before it is edited, under its topic plus a numbered suffix
-- such as " (as it was 1)". It inserts nothing if an earlier edit has used that suffix, and the
-- caller then tries the next number. The copy has no idempotency key, because keys are unique in
-- the outbox.
--
-- Arguments:
--   $1  sequence number
--   $2  suffix for the copy's topic
--   $3  editor's name and a newline, which are prepended to the copy's last error
-- name: save_outbox_original
INSERT INTO outbox_messages (topic, message_id, tenant_id, ordering_key, payload, metadata, content_type, source, occurred_at,
                             rejections, last_error, state, due_at, finished_at)
SELECT o.topic || $2::text, o.message_id, o.tenant_id, o.ordering_key, o.payload, o.metadata, o.content_type, o.source, o.occurred_at,
       o.rejections, $3::text || o.last_error, 'forwarded', now(), now() + interval '30 days'
FROM outbox_messages AS o
WHERE o.seq = $1::bigint AND NOT EXISTS (SELECT FROM outbox_messages AS k WHERE k.topic = o.topic || $2::text AND k.message_id = o.message_id OFFSET 0);

-- Replaces the payload, the metadata or both of a dead outbox message.
--
-- Arguments:
--   $1  sequence number
--   $2  new payload, or NULL to keep it
--   $3  new metadata, or NULL to keep it
-- name: edit_outbox_dead
UPDATE outbox_messages SET payload = coalesce($2::bytea, payload), metadata = coalesce($3::text, metadata) WHERE seq = $1::bigint AND (state = 'dead') IS TRUE;
