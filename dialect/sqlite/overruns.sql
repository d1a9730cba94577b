-- Statements for the deliveries that are still running after HandleTimeout, for SQLite.
-- The PostgreSQL file documents their arguments and results.

-- name: write
INSERT INTO inbox_stored_overruns (id, consumer, seq, started_at, seen_at) VALUES (?1, ?2, ?3, {now} - ?4, {now})
ON CONFLICT (id) DO UPDATE SET seen_at = excluded.seen_at;

-- name: read
SELECT consumer, seq, {now} - min(started_at) FROM inbox_stored_overruns WHERE seen_at >= {now} - ?1
GROUP BY consumer, seq ORDER BY min(started_at), seq LIMIT ?2;

-- name: message_id
SELECT message_id FROM inbox_stored WHERE seq = ?1;

-- name: lock_expired
SELECT id FROM inbox_stored_overruns WHERE seen_at < {now} - ?1 LIMIT ?2;

-- name: delete
DELETE FROM inbox_stored_overruns WHERE id = ?1;
