-- Statements that cancel and reschedule stored inbox messages, for PostgreSQL.
--
-- A canceled row has the state 'processed', so that no release delivers it, and a row in
-- inbox_stored_marks. Times are microseconds since the Unix epoch.

-- name: available
SELECT {readable inbox_stored_marks} AND {marks_beside_inbox};

-- Whether search_path finds the marks in the inbox's schema. Otherwise they belong to another inbox.
-- part: marks_beside_inbox
(SELECT count(*) = 2 AND count(DISTINCT relnamespace) = 1 FROM pg_catalog.pg_class
 WHERE oid IN (to_regclass('inbox_stored'), to_regclass('inbox_stored_marks')))

-- Sets the transaction's lock timeout and returns the previous value.
--
-- Arguments: $1 timeout, such as '5000ms'.
-- name: lock_wait
WITH old AS MATERIALIZED (SELECT current_setting('lock_timeout') AS value)
SELECT concat(value, left(set_config('lock_timeout', $1::text, true), 0)) FROM old;

-- Returns the sequence number of each marked row, the time of its cancellation or NULL, and 1 if
-- it is erased. A mark counts only if the row agrees with it, because the sequence number of a
-- deleted row can be used again before the purge has deleted its mark.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: marks
SELECT o.seq, CASE WHEN k.canceled_at >= o.finished_at THEN (extract(epoch FROM k.canceled_at) * 1000000)::bigint END,
       CASE WHEN k.erased_at IS NOT NULL AND length(o.payload) = 0 AND o.metadata = '{}'
                 AND coalesce(o.ordering_key, o.content_type, o.source) IS NULL THEN 1 ELSE 0 END
FROM inbox_stored AS o, LATERAL (SELECT * FROM inbox_stored_marks WHERE seq = o.seq OFFSET 0) AS k
WHERE {marks_beside_inbox} AND o.seq = ANY (ARRAY(SELECT r::text::bigint FROM json_array_elements($1::text::json) AS r));

-- Locks a row and returns its metadata. It returns no row if the state has changed.
--
-- Arguments: $1 sequence number, $2 expected state.
-- name: lock
SELECT metadata FROM inbox_stored WHERE seq = $1::bigint AND state = $2::text FOR UPDATE;

-- Ends the lease of a message that is claimed but has not started, and takes back the claim's count.
-- It affects no row if the lease owner lacks the suffix (see start in fence.sql), or if the row is
-- locked, as it is by the transaction of its handler.
--
-- Arguments: $1 sequence number, $2 suffix.
-- name: unclaim
UPDATE inbox_stored SET state = 'accepted', attempt = attempt - 1, lease_token = NULL, lease_owner = NULL, lease_until = NULL
WHERE seq = (SELECT seq FROM inbox_stored WHERE seq = $1::bigint AND strpos(lease_owner, $2::text) > 0 FOR UPDATE SKIP LOCKED);

-- Sets the due time of a locked row.
--
-- Arguments: $1 sequence number, $2 due time.
-- name: reschedule
UPDATE inbox_stored SET due_at = 'epoch'::timestamptz + $2::bigint * interval '1 microsecond' WHERE seq = $1::bigint;

-- Finishes a locked row, ends its lease and moves it to its consumer's main queue.
--
-- Arguments: $1 sequence number, $2 consumer, $3 time of the cancellation.
-- name: finish
UPDATE inbox_stored
SET consumer = $2::text, state = 'processed', finished_at = 'epoch'::timestamptz + $3::bigint * interval '1 microsecond', rejections = 0,
    lease_token = NULL, lease_owner = NULL, lease_until = NULL
WHERE seq = $1::bigint;

-- Arguments: $1 sequence number, $2 time of the cancellation.
-- name: mark_canceled
INSERT INTO inbox_stored_marks (seq, canceled_at) VALUES ($1::bigint, 'epoch'::timestamptz + $2::bigint * interval '1 microsecond')
ON CONFLICT (seq) DO UPDATE SET canceled_at = excluded.canceled_at, erased_at = NULL;

-- Marks a message's inbox row as processed and ends its lease. It affects no row if the state has
-- changed.
--
-- Arguments: $1 consumer, $2 message ID, $3 expected state, $4 record time.
-- name: record
UPDATE inbox_messages SET state = 'p', receipt = NULL, lease_until = NULL, recorded_at = 'epoch'::timestamptz + $4::bigint * interval '1 microsecond'
WHERE consumer = $1::text AND message_id = $2::text AND state::text = $3::text;

-- The number of inbox rows of the row o.
-- part: inbox_rows
(SELECT count(*) FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id)

-- Removes the content of expired rows that remain for their marks. The finish time becomes the Unix
-- epoch, which excludes them from lock_stored in purge.sql. delete_related there deletes them.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: strip
UPDATE inbox_stored
SET payload = '', metadata = '{}', content_type = NULL, source = NULL, ordering_key = NULL, last_error = NULL, finished_at = 'epoch'
WHERE seq = ANY (ARRAY(SELECT r::text::bigint FROM json_array_elements($1::text::json) AS r));

-- Arguments: $1 JSON array of sequence numbers.
-- name: delete_expired
DELETE FROM inbox_stored WHERE seq = ANY (ARRAY(SELECT r::text::bigint FROM json_array_elements($1::text::json) AS r));

-- Returns one page of marks: the sequence number, and whether the marked row is gone, or is stripped
-- and has no inbox row.
--
-- Arguments: $1 sequence number after which the page starts, $2 page size.
-- name: sweep
SELECT k.seq, (SELECT count(*) FROM inbox_stored AS o WHERE o.seq = k.seq AND (o.finished_at IS DISTINCT FROM 'epoch' OR {inbox_rows} > 0)) = 0
FROM inbox_stored_marks AS k WHERE k.seq > $1::bigint AND {marks_beside_inbox} ORDER BY k.seq LIMIT $2::int;

-- Deletes stripped rows whose inbox row no longer exists. It runs before purge, with its argument.
-- name: purge_stripped
DELETE FROM inbox_stored AS o
WHERE o.seq = ANY (ARRAY(SELECT r::text::bigint FROM json_array_elements($1::text::json) AS r))
  AND CASE WHEN o.state = 'processed' AND o.finished_at = 'epoch' THEN {inbox_rows} = 0 END;

-- Deletes marks whose row no longer exists.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: purge
DELETE FROM inbox_stored_marks AS k
WHERE k.seq = ANY (ARRAY(SELECT r::text::bigint FROM json_array_elements($1::text::json) AS r))
  AND NOT EXISTS (SELECT FROM inbox_stored AS o WHERE o.seq = k.seq OFFSET 0);
