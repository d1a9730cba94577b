-- Statements that supply the digests of rows that earlier releases have stored, for MySQL and MariaDB.
-- Times are microseconds since the Unix epoch.

-- Returns the queue name, message ID, payload and metadata of a row that has content but no digest.
--
-- Arguments: $1 sequence number.
-- name: read_content_without_digest
SELECT consumer, message_id, payload, metadata FROM inbox_stored FORCE INDEX (PRIMARY) WHERE seq = $1 AND digest IS NULL AND erased_at IS NULL AND NOT stripped;

-- Sets the digest of a locked row.
--
-- Arguments: $1 sequence number, $2 digest.
-- name: set_digest
UPDATE inbox_stored FORCE INDEX (PRIMARY) SET digest = $2 WHERE seq = $1;

-- Returns a page of dead rows in the order of their deaths. Columns: time of death, sequence number,
-- and whether the row lacks a digest.
--
-- Arguments: $1 time and $2 sequence number after which the page starts, $3 page size.
-- name: scan_dead
SELECT finished_at, seq, digest IS NULL FROM inbox_stored FORCE INDEX (inbox_stored_finished)
WHERE state = 'dead' AND stripped = FALSE AND (finished_at > $1 OR finished_at = $1 AND seq > $2) ORDER BY finished_at, seq LIMIT $3;

-- Returns a page of the rows of a retry queue. Columns: message ID, sequence number, and whether the
-- row lacks a digest.
--
-- Arguments: $1 queue name, $2 message ID after which the page starts, $3 page size.
-- name: scan_retries
SELECT message_id, seq, digest IS NULL FROM inbox_stored FORCE INDEX (inbox_stored_id) WHERE consumer = $1 AND message_id > $2 ORDER BY message_id LIMIT $3;

-- Locks those of the given rows that are dead or unclaimed, and returns their sequence numbers. It skips
-- the rows that another transaction has locked.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: lock_idle
SELECT o.seq FROM {seqs $1} {row inbox_stored} WHERE o.state IN ('dead', 'accepted') {lock o} SKIP LOCKED;
