-- Statements that supply the digests of rows that earlier releases have stored, for MySQL and MariaDB.
-- The contracts are in ../postgres/digests.sql.

-- name: read_content_without_digest
SELECT consumer, message_id, payload, metadata FROM inbox_stored FORCE INDEX (PRIMARY) WHERE seq = $1 AND digest IS NULL AND erased_at IS NULL AND NOT stripped;

-- name: set_digest
UPDATE inbox_stored FORCE INDEX (PRIMARY) SET digest = $2 WHERE seq = $1;

-- name: scan_dead
SELECT finished_at, seq, digest IS NULL FROM inbox_stored FORCE INDEX (inbox_stored_finished)
WHERE state = 'dead' AND stripped = FALSE AND (finished_at > $1 OR finished_at = $1 AND seq > $2) ORDER BY finished_at, seq LIMIT $3;

-- name: scan_retries
SELECT message_id, seq, digest IS NULL FROM inbox_stored FORCE INDEX (inbox_stored_id) WHERE consumer = $1 AND message_id > $2 ORDER BY message_id LIMIT $3;

-- name: lock_idle
SELECT o.seq FROM {seqs $1} {row inbox_stored} WHERE o.state IN ('dead', 'accepted') {lock o} SKIP LOCKED;
