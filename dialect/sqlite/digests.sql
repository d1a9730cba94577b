-- Statements that supply the digests of rows that earlier releases have stored, for SQLite.
-- The contracts are in ../postgres/digests.sql.

-- name: read_content_without_digest
SELECT consumer, message_id, payload, metadata FROM inbox_stored WHERE seq = ?1 AND digest IS NULL AND erased_at IS NULL AND NOT stripped;

-- name: set_digest
UPDATE inbox_stored SET digest = ?2 WHERE seq = ?1;

-- name: scan_dead
SELECT CAST(finished_at AS INTEGER), seq, digest IS NULL FROM inbox_stored INDEXED BY inbox_stored_finished
WHERE {selective state = 'dead'} AND stripped = 0 AND finished_at >= ?1 AND (finished_at > ?1 OR +seq > ?2) ORDER BY finished_at, seq LIMIT ?3;

-- name: scan_retries
SELECT message_id, seq, digest IS NULL FROM inbox_stored INDEXED BY inbox_stored_id WHERE consumer = ?1 AND message_id > ?2 ORDER BY message_id LIMIT ?3;

-- It locks no row, because the transaction has the database's write lock.
-- name: lock_idle
SELECT o.seq FROM inbox_stored AS o WHERE {listed ?1} AND o.state IN ('dead', 'accepted');
