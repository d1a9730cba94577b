-- Statements that cancel and reschedule outbox messages, and that read and purge their marks, for
-- MySQL and MariaDB.
--
-- A canceled row has the state 'forwarded', so that no release publishes it. Its row in
-- outbox_messages_marks distinguishes it from a published row.

-- Whether the row o was never passed to a publisher. Every claim increments attempt. A requeue
-- resets attempt but keeps last_error, and an erasure empties last_error but never sets it to NULL.
-- part: untried
(o.attempt = 0 AND o.last_error IS NULL)

-- Selects the row o if its sequence number is $2 and it can still be canceled or rescheduled.
-- part: changeable
o.seq = $2 AND o.state = 'pending' AND {untried}

-- Returns a message without locking it.
--
-- Columns: sequence number, state, untried, ordering key, the metadata if it may contain a delay,
-- canceled and erased.
--
-- Arguments: $1 topic, $2 message ID.
-- name: find
SELECT o.seq, o.state, {untried}, o.ordering_key,
       CASE WHEN o.metadata LIKE '%_watermill_delayed_until%' THEN o.metadata END,
       {marked}
FROM outbox_messages_ids AS i STRAIGHT_JOIN outbox_messages AS o FORCE INDEX (PRIMARY) ON o.seq = i.seq
LEFT JOIN outbox_messages_marks AS k ON k.seq = o.seq
WHERE i.identity = CONCAT('i', CAST($1 AS BINARY), 0x00, CAST($2 AS BINARY));

-- Like find, but locks the row. At Repeatable Read, only a locking read returns the latest version.
-- It reads the mark only if the row looks canceled or erased, because a search for a missing mark
-- would lock a gap.
-- name: find_latest
SELECT o.seq, o.state, {untried}, o.ordering_key,
       CASE WHEN o.metadata LIKE '%_watermill_delayed_until%' THEN o.metadata END,
       {marked}
FROM outbox_messages_ids AS i STRAIGHT_JOIN outbox_messages AS o FORCE INDEX (PRIMARY) ON o.seq = i.seq
LEFT JOIN outbox_messages_marks AS k FORCE INDEX (PRIMARY)
ON k.seq = IF(o.state = 'forwarded' AND ({untried} OR LENGTH(o.payload) = 0 AND o.metadata = '{}'), o.seq, NULL)
WHERE i.identity = CONCAT('i', CAST($1 AS BINARY), 0x00, CAST($2 AS BINARY)) FOR UPDATE;

-- Finishes a row that can still be canceled. The first column is its sequence number, and the second
-- is ignored. If the row was not changed, the first column is NULL or there is no result.
--
-- Arguments: $1 lock wait timeout (ignored), $2 sequence number.
-- name: cancel
SELECT o.seq, '' FROM outbox_messages AS o FORCE INDEX (PRIMARY) WHERE {changeable} FOR UPDATE;
UPDATE outbox_messages AS o FORCE INDEX (PRIMARY)
SET o.state = 'forwarded', o.finished_at = {now}, o.lane = NULL
WHERE {changeable};

-- Marks the row that cancel has finished, replacing the mark of any earlier row with its number.
--
-- Arguments: $1 sequence number.
-- name: mark
INSERT INTO outbox_messages_marks (seq, canceled_at)
SELECT o.seq, o.finished_at FROM outbox_messages AS o FORCE INDEX (PRIMARY) WHERE o.seq = $1
ON DUPLICATE KEY UPDATE canceled_at = o.finished_at, erased_at = NULL;

-- Like cancel, but sets the row's due time.
--
-- Further arguments: $3 due time, of which a past time means now, $4 metadata, or NULL to keep it.
-- name: reschedule
SELECT o.seq, '' FROM outbox_messages AS o FORCE INDEX (PRIMARY) WHERE {changeable} FOR UPDATE;
UPDATE outbox_messages AS o FORCE INDEX (PRIMARY)
SET o.due_at = GREATEST(CAST($3 AS SIGNED), {now}), o.metadata = COALESCE($4, o.metadata)
WHERE {changeable};

-- Returns the marks of the given rows. Columns: sequence number, canceled and erased.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: marks
SELECT o.seq, {marked}
FROM {seqs $1} STRAIGHT_JOIN outbox_messages_marks AS k FORCE INDEX (PRIMARY) ON k.seq = g.seq {row outbox_messages};

-- Returns one page of marks in sequence order.
--
-- Columns: sequence number, and whether the row is gone.
--
-- Arguments: $1 sequence number after which the page starts, $2 page size.
-- name: sweep
SELECT k.seq, {gone} FROM outbox_messages_marks AS k
WHERE k.seq > $1 ORDER BY k.seq LIMIT $2;

-- Whether the row of the mark k was deleted. With NOT EXISTS, the server might scan the outbox.
-- part: gone
((SELECT 1 FROM outbox_messages AS m WHERE m.seq = k.seq) IS NULL)

-- Deletes those of the given marks whose rows are gone.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: purge
DELETE k FROM {seqs $1} STRAIGHT_JOIN outbox_messages_marks AS k FORCE INDEX (PRIMARY) ON k.seq = g.seq WHERE {gone};

-- Two columns: whether the mark k shows that the row o is canceled, and that it is erased.
--
-- A mark outlives its row until the next purge, and its number can be reused in the meantime: by a
-- requeue on SQLite, or after the table was truncated. A mark therefore counts only if it is not
-- older than the row's finish time. For the original of an edited message, whose finish time is in
-- the future, the due time is the time of the edit.
-- part: marked
COALESCE(k.canceled_at >= o.finished_at, false),
       COALESCE(k.erased_at >= o.finished_at OR o.state = 'forwarded' AND o.attempt = 0 AND k.erased_at >= o.due_at, false)

-- Locks and returns those of the given rows that were claimed and then finished. That excludes the
-- originals of edited messages. The caller must check the marks.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: lock_published
SELECT o.seq FROM {seqs $1} {row outbox_messages} WHERE o.state = 'forwarded' AND o.attempt > 0 {lock o};

-- Makes locked, published rows pending. To a claim, they look like rows that committed late.
-- Setting last_error keeps the rows from counting as untried.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: unpublish
UPDATE {seqs $1} {row outbox_messages}
SET o.state = 'pending', o.lane = o.ordering_key, o.due_at = {now}, o.attempt = 0, o.rejections = 0, o.finished_at = NULL,
    o.last_error = COALESCE(o.last_error, '');
