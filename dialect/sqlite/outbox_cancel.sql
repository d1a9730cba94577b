-- Statements that cancel, reschedule and republish outbox messages, for SQLite.
-- The contracts are in ../postgres/outbox_cancel.sql.

-- part: untried
(o.attempt = 0 AND o.last_error IS NULL)

-- part: changeable
o.seq = ?2 AND o.state = 'pending' AND {untried}

-- name: read_outbox_state
SELECT o.seq, o.state, {untried}, o.ordering_key,
       CASE WHEN o.metadata LIKE '%_watermill_delayed_until%' THEN o.metadata END
FROM outbox_messages AS o
WHERE o.topic = ?1 AND {selective o.message_id = ?2};

-- name: cancel_untried
UPDATE outbox_messages AS o
SET state = 'canceled', finished_at = {now}
WHERE {changeable} AND ?1 IS NOT NULL
RETURNING seq, '';

-- name: reschedule_untried
UPDATE outbox_messages AS o
SET due_at = max(?3, {now}), metadata = coalesce(?4, metadata), ordering_key = nullif(ordering_key, ?5)
WHERE {changeable} AND ?1 IS NOT NULL
RETURNING seq, '';

-- It locks no row, because the transaction has the database's write lock.
-- name: lock_published
SELECT o.seq FROM outbox_messages AS o WHERE {listed ?1} AND +o.state = 'forwarded' AND o.attempt > 0 AND o.erased_at IS NULL;

-- name: republish_rows
UPDATE outbox_messages AS o
SET state = 'pending', due_at = {now}, attempt = 0, rejections = 0, unclassified = 0, finished_at = NULL,
    last_error = coalesce(o.last_error, '')
WHERE {listed ?1};
