-- Statements that cancel and reschedule outbox messages, and that read and purge their marks, for
-- PostgreSQL.
--
-- A canceled row has the state 'forwarded', so that no release publishes it. Its row in
-- outbox_messages_marks distinguishes it from a published row.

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

-- Reports whether the marks can be used.
-- name: available
SELECT {readable outbox_messages_marks} AND {marks_beside_outbox};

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
FROM outbox_messages AS o LEFT JOIN LATERAL (SELECT * FROM outbox_messages_marks WHERE seq = o.seq OFFSET 0) AS k ON true
WHERE o.topic = $1::text AND o.message_id = $2::text;

-- Finishes a row that can still be canceled. The first column is its sequence number, and the second
-- is ignored. If the row was not changed, the first column is NULL or there is no result.
--
-- Arguments: $1 lock wait timeout, such as '5000ms', $2 sequence number.
-- name: cancel
WITH {bound}, changed AS (
    UPDATE outbox_messages AS o
    SET state = 'forwarded', finished_at = now()
    FROM bound WHERE {changeable}
    RETURNING o.seq
)
SELECT (SELECT seq FROM changed), set_config('lock_timeout', before, true) FROM bound;

-- Marks the row that cancel has finished, replacing the mark of any earlier row with its number.
--
-- Arguments: $1 sequence number.
-- name: mark
INSERT INTO outbox_messages_marks (seq, canceled_at)
SELECT seq, finished_at FROM outbox_messages WHERE seq = $1::bigint
ON CONFLICT (seq) DO UPDATE SET canceled_at = excluded.canceled_at, erased_at = NULL;

-- Like cancel, but sets the row's due time.
--
-- Further arguments: $3 due time, of which a past time means now, $4 metadata, or NULL to keep it.
-- name: reschedule
WITH {bound}, changed AS (
    UPDATE outbox_messages AS o
    SET due_at = greatest('epoch'::timestamptz + $3::bigint * interval '1 microsecond', now()), metadata = coalesce($4::text, o.metadata)
    FROM bound WHERE {changeable}
    RETURNING o.seq
)
SELECT (SELECT seq FROM changed), set_config('lock_timeout', before, true) FROM bound;

-- Returns the marks of the given rows. Columns: sequence number, canceled and erased.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: marks
SELECT o.seq, {marked}
FROM outbox_messages AS o, LATERAL (SELECT * FROM outbox_messages_marks WHERE seq = o.seq OFFSET 0) AS k
WHERE {listed $1} AND {marks_beside_outbox};

-- Returns one page of marks in sequence order.
--
-- Columns: sequence number, and whether the row is gone.
--
-- Arguments: $1 sequence number after which the page starts, $2 page size.
-- name: sweep
SELECT k.seq, {gone} FROM outbox_messages_marks AS k
WHERE k.seq > $1::bigint AND {marks_beside_outbox} ORDER BY k.seq LIMIT $2::int;

-- Whether the row of the mark k was deleted. With NOT EXISTS, the server might scan the outbox.
-- part: gone
((SELECT 1 FROM outbox_messages AS m WHERE m.seq = k.seq) IS NULL)

-- Deletes those of the given marks whose rows are gone.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: purge
DELETE FROM outbox_messages_marks WHERE seq = ANY (ARRAY(
    SELECT k.seq FROM outbox_messages_marks AS k
    WHERE k.seq = ANY (ARRAY(SELECT r::text::bigint FROM json_array_elements($1::text::json) AS r)) AND {gone}
    FOR UPDATE SKIP LOCKED));

-- Two columns: whether the mark k shows that the row o is canceled, and that it is erased.
--
-- A mark outlives its row until the next purge, and its number can be reused in the meantime: by a
-- requeue on SQLite, or after the table was truncated. A mark therefore counts only if it is not
-- older than the row's finish time. For the original of an edited message, whose finish time is in
-- the future, the due time is the time of the edit.
-- part: marked
coalesce(k.canceled_at >= o.finished_at, false),
       coalesce(k.erased_at >= o.finished_at OR o.state = 'forwarded' AND o.attempt = 0 AND k.erased_at >= o.due_at, false)

-- Whether search_path finds the marks in the outbox's schema. Otherwise they belong to
-- another outbox.
-- part: marks_beside_outbox
(SELECT count(*) = 2 AND count(DISTINCT relnamespace) = 1 FROM pg_catalog.pg_class
 WHERE oid IN (to_regclass('outbox_messages'), to_regclass('outbox_messages_marks')))

-- Locks and returns those of the given rows that were claimed and then finished. That excludes the
-- originals of edited messages. The caller must check the marks.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: lock_published
SELECT o.seq FROM outbox_messages AS o WHERE {listed $1} AND (o.state = 'forwarded' AND o.attempt > 0) IS TRUE ORDER BY o.seq FOR UPDATE;

-- Makes locked, published rows pending. To a claim, they look like rows that committed late.
-- Setting last_error keeps the rows from counting as untried.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: unpublish
UPDATE outbox_messages AS o
SET state = 'pending', due_at = now(), attempt = 0, rejections = 0, finished_at = NULL, last_error = coalesce(o.last_error, '')
WHERE {listed $1};
