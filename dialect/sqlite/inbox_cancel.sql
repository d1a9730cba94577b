-- Statements that cancel and reschedule stored inbox messages, for SQLite.
--
-- A canceled row has the state 'processed', so that no release delivers it, and a row in
-- inbox_stored_marks. Times are microseconds since the Unix epoch.

-- Returns the sequence number of each marked row, the time of its cancellation or NULL, and 1 if
-- it is erased. A mark counts only if the row agrees with it, because the sequence number of a
-- deleted row can be used again before the purge has deleted its mark.
--
-- Arguments: ?1 JSON array of sequence numbers.
-- name: marks
SELECT o.seq, CASE WHEN k.canceled_at >= o.finished_at THEN k.canceled_at END,
       CASE WHEN k.erased_at IS NOT NULL AND length(o.payload) = 0 AND o.metadata = '{}'
                 AND coalesce(o.ordering_key, o.content_type, o.source) IS NULL THEN 1 ELSE 0 END
FROM inbox_stored_marks AS k CROSS JOIN inbox_stored AS o ON o.seq = k.seq
WHERE k.seq IN (SELECT value FROM json_each(?1));

-- Locks a row and returns its metadata. It returns no row if the state has changed.
--
-- Arguments: ?1 sequence number, ?2 expected state.
-- name: lock
SELECT metadata FROM inbox_stored WHERE seq = ?1 AND state = ?2;

-- Sets the due time of a locked row.
--
-- Arguments: ?1 sequence number, ?2 due time.
-- name: reschedule
UPDATE inbox_stored SET due_at = ?2 WHERE seq = ?1;

-- Finishes a locked row, ends its lease and moves it to its consumer's main queue.
--
-- Arguments: ?1 sequence number, ?2 consumer, ?3 time of the cancellation.
-- name: finish
UPDATE inbox_stored
SET consumer = ?2, state = 'processed', finished_at = ?3, rejections = 0,
    receipt = NULL, lease_owner = NULL, lease_until = NULL
WHERE seq = ?1;

-- Arguments: ?1 sequence number, ?2 time of the cancellation.
-- name: mark_canceled
INSERT INTO inbox_stored_marks (seq, canceled_at) VALUES (?1, ?2)
ON CONFLICT (seq) DO UPDATE SET canceled_at = excluded.canceled_at, erased_at = NULL;

-- Marks a message's inbox row as processed and ends its lease. It affects no row if the state has
-- changed.
--
-- Arguments: ?1 consumer, ?2 message ID, ?3 expected state, ?4 record time.
-- name: record
UPDATE inbox_messages SET state = 'p', receipt = NULL, lease_until = NULL, recorded_at = ?4
WHERE consumer = ?1 AND message_id = ?2 AND state = ?3;

-- Returns one page of marks: the sequence number, and whether the marked row is gone.
--
-- Arguments: ?1 sequence number after which the page starts, ?2 page size.
-- name: sweep
SELECT k.seq, (SELECT count(*) FROM inbox_stored AS o WHERE o.seq = k.seq) = 0
FROM inbox_stored_marks AS k WHERE k.seq > ?1 ORDER BY k.seq LIMIT ?2;

-- Deletes marks whose row no longer exists.
--
-- Arguments: ?1 JSON array of sequence numbers.
-- name: purge
DELETE FROM inbox_stored_marks AS k
WHERE k.seq IN (SELECT value FROM json_each(?1)) AND NOT EXISTS (SELECT 1 FROM inbox_stored AS o WHERE o.seq = k.seq);
