-- Statements that supply the digests of rows that earlier releases have stored, for SQLite.
-- Times are microseconds since the Unix epoch.

-- Returns the queue name, message ID, payload and metadata of a row that has content but no digest.
--
-- Arguments: ?1 sequence number.
-- name: read_content_without_digest
SELECT consumer, message_id, payload, metadata FROM inbox_stored WHERE seq = ?1 AND digest IS NULL AND erased_at IS NULL AND NOT stripped;

-- Sets the digest of a locked row.
--
-- Arguments: ?1 sequence number, ?2 digest.
-- name: set_digest
UPDATE inbox_stored SET digest = ?2 WHERE seq = ?1;

-- Returns a page of dead rows in the order of their deaths. Columns: time of death, sequence number,
-- and whether the row lacks a digest.
--
-- Arguments: ?1 time and ?2 sequence number after which the page starts, ?3 page size.
-- name: scan_dead
SELECT CAST(finished_at AS INTEGER), seq, digest IS NULL FROM inbox_stored INDEXED BY inbox_stored_finished
WHERE {selective state = 'dead'} AND stripped = 0 AND finished_at >= ?1 AND (finished_at > ?1 OR +seq > ?2) ORDER BY finished_at, seq LIMIT ?3;

-- Returns a page of the rows of a retry queue. Columns: message ID, sequence number, and whether the
-- row lacks a digest.
--
-- Arguments: ?1 queue name, ?2 message ID after which the page starts, ?3 page size.
-- name: scan_retries
SELECT message_id, seq, digest IS NULL FROM inbox_stored INDEXED BY inbox_stored_id WHERE consumer = ?1 AND message_id > ?2 ORDER BY message_id LIMIT ?3;

-- Returns the sequence numbers of those of the given rows that are dead or unclaimed. The transaction
-- has the database's write lock.
--
-- Arguments: ?1 JSON array of sequence numbers.
-- name: lock_idle
SELECT o.seq FROM inbox_stored AS o WHERE {listed ?1} AND o.state IN ('dead', 'accepted');
