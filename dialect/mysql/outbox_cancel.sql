-- Statements that cancel, reschedule and republish outbox messages, for MySQL and MariaDB.

-- Whether the row o was never passed to a publisher. Every claim increments attempt. A requeue
-- resets attempt but keeps last_error, and an erasure empties last_error but never sets it to NULL.
-- part: untried
(o.attempt = 0 AND o.last_error IS NULL)

-- Selects the row o if its sequence number is $2 and it can still be canceled or rescheduled.
-- part: changeable
o.seq = $2 AND o.state = 'pending' AND {untried}

-- Returns a message without locking it.
--
-- Columns: sequence number, state, untried, ordering key, and the metadata if it may contain a delay.
--
-- Arguments: $1 topic, $2 message ID.
-- name: read_outbox_state
SELECT o.seq, o.state, {untried}, o.ordering_key,
       CASE WHEN o.metadata LIKE '%_watermill_delayed_until%' THEN o.metadata END
FROM outbox_messages_ids AS i STRAIGHT_JOIN outbox_messages AS o FORCE INDEX (PRIMARY) ON o.seq = i.seq
WHERE i.identity = CONCAT('i', CAST($1 AS BINARY), 0x00, CAST($2 AS BINARY));

-- Like find, but locks the row. At Repeatable Read, only a locking read returns the latest version.
-- name: lock_outbox_state
SELECT o.seq, o.state, {untried}, o.ordering_key,
       CASE WHEN o.metadata LIKE '%_watermill_delayed_until%' THEN o.metadata END
FROM outbox_messages_ids AS i STRAIGHT_JOIN outbox_messages AS o FORCE INDEX (PRIMARY) ON o.seq = i.seq
WHERE i.identity = CONCAT('i', CAST($1 AS BINARY), 0x00, CAST($2 AS BINARY)) FOR UPDATE;

-- Cancels a row that is still untried, and therefore has no outage error. The first column is its
-- sequence number, and the second is ignored. If the row was not changed, the first column is NULL or
-- there is no result.
--
-- Arguments: $1 lock wait timeout (ignored), $2 sequence number.
-- name: cancel_untried
SELECT o.seq, '' FROM outbox_messages AS o FORCE INDEX (PRIMARY) WHERE {changeable} FOR UPDATE;
UPDATE outbox_messages AS o FORCE INDEX (PRIMARY)
SET o.state = 'canceled', o.finished_at = {now}, o.lane = NULL
WHERE {changeable};

-- Like cancel, but sets the row's due time.
--
-- Further arguments: $3 due time, of which a past time means now, $4 metadata, or NULL to keep it,
-- $5 an ordering key that the row loses, or ''.
-- name: reschedule_untried
SELECT o.seq, '' FROM outbox_messages AS o FORCE INDEX (PRIMARY) WHERE {changeable} FOR UPDATE;
UPDATE outbox_messages AS o FORCE INDEX (PRIMARY)
SET o.due_at = GREATEST(CAST($3 AS SIGNED), {now}), o.metadata = COALESCE($4, o.metadata),
    o.ordering_key = NULLIF(o.ordering_key, $5), o.lane = NULLIF(o.lane, $5)
WHERE {changeable};

-- Locks and returns those of the given rows that are published and not erased. The original of an
-- edited message has no attempts.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: lock_published
SELECT o.seq FROM {seqs $1} {row outbox_messages} WHERE o.state = 'forwarded' AND o.attempt > 0 AND o.erased_at IS NULL {lock o};

-- Makes locked, published rows pending. To a claim, they look like rows that committed late.
-- Setting last_error keeps the rows from counting as untried.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: republish_rows
UPDATE {seqs $1} {row outbox_messages}
SET o.state = 'pending', o.lane = o.ordering_key, o.due_at = {now}, o.attempt = 0, o.rejections = 0, o.unclassified = 0, o.finished_at = NULL,
    o.last_error = COALESCE(o.last_error, '');
