-- Statements that cancel, reschedule and republish outbox messages, for MySQL and MariaDB.
-- The contracts are in ../postgres/outbox_cancel.sql.

-- part: untried
(o.attempt = 0 AND o.last_error IS NULL)

-- part: changeable
o.seq = $2 AND o.state = 'pending' AND {untried}

-- name: read_outbox_state
SELECT o.seq, o.state, {untried}, o.ordering_key,
       CASE WHEN o.metadata LIKE '%_watermill_delayed_until%' THEN o.metadata END
FROM outbox_messages_ids AS i STRAIGHT_JOIN outbox_messages AS o FORCE INDEX (PRIMARY) ON o.seq = i.seq
WHERE i.identity = CONCAT('i', CAST($1 AS BINARY), 0x00, CAST($2 AS BINARY));

-- Like read_outbox_state, but locks the row. At Repeatable Read, only a locking read returns the latest
-- version.
-- name: lock_outbox_state
SELECT o.seq, o.state, {untried}, o.ordering_key,
       CASE WHEN o.metadata LIKE '%_watermill_delayed_until%' THEN o.metadata END
FROM outbox_messages_ids AS i STRAIGHT_JOIN outbox_messages AS o FORCE INDEX (PRIMARY) ON o.seq = i.seq
WHERE i.identity = CONCAT('i', CAST($1 AS BINARY), 0x00, CAST($2 AS BINARY)) FOR UPDATE;

-- name: cancel_untried
SELECT o.seq, '' FROM outbox_messages AS o FORCE INDEX (PRIMARY) WHERE {changeable} FOR UPDATE;
UPDATE outbox_messages AS o FORCE INDEX (PRIMARY)
SET o.state = 'canceled', o.finished_at = {now}, o.lane = NULL
WHERE {changeable};

-- name: reschedule_untried
SELECT o.seq, '' FROM outbox_messages AS o FORCE INDEX (PRIMARY) WHERE {changeable} FOR UPDATE;
UPDATE outbox_messages AS o FORCE INDEX (PRIMARY)
SET o.due_at = GREATEST(CAST($3 AS SIGNED), {now}), o.metadata = COALESCE($4, o.metadata),
    o.ordering_key = NULLIF(o.ordering_key, $5), o.lane = NULLIF(o.lane, $5)
WHERE {changeable};

-- name: lock_published
SELECT o.seq FROM {seqs $1} {row outbox_messages} WHERE o.state = 'forwarded' AND o.attempt > 0 AND o.erased_at IS NULL {lock o};

-- name: republish_rows
UPDATE {seqs $1} {row outbox_messages}
SET o.state = 'pending', o.lane = o.ordering_key, o.due_at = {now}, o.attempt = 0, o.rejections = 0, o.unclassified = 0, o.finished_at = NULL,
    o.last_error = COALESCE(o.last_error, '');
