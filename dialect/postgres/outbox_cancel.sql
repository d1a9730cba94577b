-- Statements that cancel, reschedule and republish outbox messages, for PostgreSQL.

-- Whether the row o was never passed to a publisher. Every claim increments attempt. A requeue
-- resets attempt but keeps last_error, and an erasure empties last_error but never sets it to NULL.
-- part: untried
(o.attempt = 0 AND o.last_error IS NULL)

-- Selects the row o if its sequence number is $2 and it can still be canceled or rescheduled.
-- part: changeable
o.seq = $2::bigint AND o.state = 'pending' AND {untried}

-- Whether the row o is in {1}, a JSON array of sequence numbers.
-- part: listed
o.seq = ANY (ARRAY(SELECT r::text::bigint FROM json_array_elements({1}::text::json) AS r))

-- Returns a message without locking it.
--
-- Columns: sequence number, state, untried, ordering key, and the metadata if it may contain a delay.
--
-- Arguments: $1 topic, $2 message ID.
-- name: read_outbox_state
SELECT o.seq, o.state, {untried}, o.ordering_key,
       CASE WHEN o.metadata LIKE '%_watermill_delayed_until%' THEN o.metadata END
FROM outbox_messages AS o
WHERE o.topic = $1::text AND o.message_id = $2::text;

-- Cancels a row that is still untried, and therefore has no outage error. The first column is its
-- sequence number, and the second is ignored. If the row was not changed, the first column is NULL or
-- there is no result.
--
-- Arguments: $1 lock wait timeout, such as '5000ms', $2 sequence number.
-- name: cancel_untried
WITH {bound}, changed AS (
    UPDATE outbox_messages AS o
    SET state = 'canceled', finished_at = now()
    FROM bound WHERE {changeable}
    RETURNING o.seq
)
SELECT (SELECT seq FROM changed), set_config('lock_timeout', before, true) FROM bound;

-- Like cancel_untried, but sets the row's due time.
--
-- Further arguments: $3 due time, of which a past time means now, $4 metadata, or NULL to keep it,
-- $5 an ordering key that the row loses, or ''.
-- name: reschedule_untried
WITH {bound}, changed AS (
    UPDATE outbox_messages AS o
    SET due_at = greatest('epoch'::timestamptz + $3::bigint * interval '1 microsecond', now()), metadata = coalesce($4::text, o.metadata),
        ordering_key = nullif(o.ordering_key, $5::text)
    FROM bound WHERE {changeable}
    RETURNING o.seq
)
SELECT (SELECT seq FROM changed), set_config('lock_timeout', before, true) FROM bound;

-- Locks and returns those of the given rows that are published and not erased. The original of an
-- edited message has no attempts.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: lock_published
SELECT o.seq FROM outbox_messages AS o WHERE {listed $1} AND (o.state = 'forwarded' AND o.attempt > 0 AND o.erased_at IS NULL) IS TRUE ORDER BY o.seq FOR UPDATE;

-- Makes locked, published rows pending. To a claim, they look like rows that committed late.
-- Setting last_error keeps the rows from counting as untried.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: republish_rows
UPDATE outbox_messages AS o
SET state = 'pending', due_at = now(), attempt = 0, rejections = 0, unclassified = 0, finished_at = NULL,
    last_error = coalesce(o.last_error, '')
WHERE {listed $1};
