-- Statements that cancel and reschedule stored inbox messages, for MySQL and MariaDB.
--
-- A canceled row has the state 'processed', so that no release delivers it, and a row in
-- inbox_stored_marks. Times are microseconds since the Unix epoch.

-- Returns the sequence number of each marked row, the time of its cancellation or NULL, and 1 if
-- it is erased. A mark counts only if the row agrees with it, because the sequence number of a
-- deleted row can be used again before the purge has deleted its mark.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: marks
SELECT o.seq, CASE WHEN k.canceled_at >= o.finished_at THEN k.canceled_at END,
       CASE WHEN k.erased_at IS NOT NULL AND LENGTH(o.payload) = 0 AND o.metadata = '{}'
                 AND COALESCE(o.ordering_key, o.content_type, o.source) IS NULL THEN 1 ELSE 0 END
FROM {seqs $1} STRAIGHT_JOIN inbox_stored_marks AS k FORCE INDEX (PRIMARY) ON k.seq = g.seq {row inbox_stored};

-- Locks a row and returns its metadata. It returns no row if the state has changed.
--
-- Arguments: $1 sequence number, $2 expected state.
-- name: lock
SELECT metadata FROM inbox_stored FORCE INDEX (PRIMARY) WHERE seq = $1 AND state = $2 FOR UPDATE;

-- Ends the lease of a message that is claimed but has not started, and takes back the claim's count.
-- It affects no row if the lease owner lacks the suffix (see start in fence.sql), or if the row is
-- locked, as it is by the transaction of its handler.
--
-- Arguments: $1 sequence number, $2 suffix.
-- name: unclaim
SELECT JSON_ARRAYAGG(seq) INTO @inbox_held
FROM (SELECT seq FROM inbox_stored FORCE INDEX (PRIMARY) WHERE seq = $1 AND INSTR(lease_owner, $2) > 0 FOR UPDATE SKIP LOCKED) AS held;
UPDATE {seqs @inbox_held} {row inbox_stored} SET o.state = 'accepted', o.attempt = o.attempt - 1, {unleased};

-- Sets the due time of a locked row.
--
-- Arguments: $1 sequence number, $2 due time.
-- name: reschedule
UPDATE inbox_stored SET due_at = $2 WHERE seq = $1;

-- Finishes a locked row, ends its lease and moves it to its consumer's main queue.
--
-- Arguments: $1 sequence number, $2 consumer, $3 time of the cancellation.
--
-- The first two steps delete the failure count if the message first failed after the transaction's
-- snapshot. The caller deletes only a count that it can see.
-- name: finish
SELECT MAX(rejections) INTO @inbox_found FROM inbox_stored WHERE seq = $1;
DELETE f FROM inbox_stored AS o FORCE INDEX (PRIMARY)
STRAIGHT_JOIN inbox_failures AS f FORCE INDEX (PRIMARY) ON f.consumer = $2 AND f.message_id = IF(@inbox_found = 0 AND o.rejections > 0, o.message_id, NULL)
WHERE o.seq = $1;
UPDATE inbox_stored
SET consumer = $2, state = 'processed', finished_at = $3, rejections = 0, lane = NULL,
    lease_token = NULL, lease_owner = NULL, lease_until = NULL
WHERE seq = $1;

-- Arguments: $1 sequence number, $2 time of the cancellation.
-- name: mark_canceled
INSERT INTO inbox_stored_marks (seq, canceled_at) VALUES ($1, $2)
ON DUPLICATE KEY UPDATE canceled_at = $2, erased_at = NULL;

-- Marks a message's inbox row as processed and ends its lease. It affects no row if the state has
-- changed.
--
-- Arguments: $1 consumer, $2 message ID, $3 expected state, $4 record time.
-- name: record
UPDATE inbox_messages SET state = 'p', receipt = NULL, lease_until = NULL, recorded_at = $4
WHERE consumer = $1 AND message_id = $2 AND state = $3;

-- The number of inbox rows of the row o.
-- part: inbox_rows
(SELECT COUNT(*) FROM inbox_messages AS m FORCE INDEX (PRIMARY) WHERE m.consumer = o.consumer AND m.message_id = o.message_id)

-- Returns the oldest processed rows that have exceeded the retention and are not stripped, and
-- locks them. Rows that another transaction has locked are skipped.
-- The second column is 1 if the row has a mark that counts and its message has an inbox row.
--
-- Arguments: $1 retention in microseconds, $2 maximum number of rows.
-- name: expired
{whole} SELECT JSON_ARRAYAGG(seq) INTO @inbox_gone
FROM (SELECT seq FROM inbox_stored FORCE INDEX (inbox_stored_finished)
      WHERE state = 'processed' AND finished_at > 0 AND finished_at < {now} - $1 ORDER BY finished_at LIMIT $2 FOR UPDATE SKIP LOCKED) AS old;
SELECT o.seq, COALESCE((
    SELECT {inbox_rows} FROM inbox_stored_marks AS k FORCE INDEX (PRIMARY)
    WHERE k.seq = o.seq AND (k.canceled_at >= o.finished_at OR k.erased_at IS NOT NULL AND LENGTH(o.payload) = 0 AND o.metadata = '{}')), 0)
FROM {seqs @inbox_gone} {row inbox_stored};

-- Removes the content of expired rows that remain for their marks. The finish time becomes the Unix
-- epoch, which excludes them from the statement expired. purge_rest in dead.sql deletes them.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: strip
UPDATE {seqs $1} {row inbox_stored}
SET o.payload = '', o.metadata = '{}', o.content_type = NULL, o.source = NULL, o.ordering_key = NULL, o.last_error = NULL, o.finished_at = 0;

-- Arguments: $1 JSON array of sequence numbers.
-- name: delete_expired
DELETE o FROM {seqs $1} {row inbox_stored};

-- Returns one page of marks: the sequence number, and whether the marked row is gone, or is stripped
-- and has no inbox row.
--
-- Arguments: $1 sequence number after which the page starts, $2 page size.
-- name: sweep
SELECT k.seq, (SELECT COUNT(*) FROM inbox_stored AS o WHERE o.seq = k.seq AND (NOT (o.finished_at <=> 0) OR {inbox_rows} > 0)) = 0
FROM inbox_stored_marks AS k WHERE k.seq > $1 ORDER BY k.seq LIMIT $2;

-- Deletes stripped rows whose inbox row no longer exists. It runs before purge, with its argument.
-- name: purge_stripped
DELETE o FROM {seqs $1} {row inbox_stored} WHERE o.state = 'processed' AND o.finished_at = 0 AND {inbox_rows} = 0;

-- Deletes marks whose row no longer exists.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: purge
DELETE k FROM {seqs $1} STRAIGHT_JOIN inbox_stored_marks AS k FORCE INDEX (PRIMARY) ON k.seq = g.seq
WHERE (SELECT o.seq FROM inbox_stored AS o WHERE o.seq = k.seq) IS NULL;
