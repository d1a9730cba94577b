-- Statements for the deliveries that are still running after HandleTimeout, for MySQL and MariaDB.
-- The contracts are in ../postgres/overruns.sql.

-- name: write_overrun
INSERT INTO inbox_stored_overruns (id, consumer, seq, started_at, seen_at) VALUES ($1, $2, $3, {now} - $4, {now})
ON DUPLICATE KEY UPDATE seen_at = VALUES(seen_at);

-- name: list_heartbeats_and_overruns
SELECT beats.*, '', 0, 0 FROM (
    SELECT h.id, h.name, h.host, h.version, h.consumers, h.purge_lag, h.seen_at, {now} AS read_at, h.forwards, h.standalone, h.timeouts
    FROM inbox_schema_routers AS h ORDER BY h.seen_at DESC LIMIT $1) AS beats
UNION ALL
SELECT '', '', '', '', '[]', 0, 0, 0, FALSE, FALSE, '[]', runs.* FROM (
    SELECT consumer, seq, {now} - MIN(started_at) AS running FROM inbox_stored_overruns WHERE seen_at >= {now} - $2
    GROUP BY consumer, seq ORDER BY running DESC LIMIT $1) AS runs;

-- name: read_message_id
SELECT message_id FROM inbox_stored WHERE seq = $1;

-- name: lock_expired_overruns
SELECT id FROM inbox_stored_overruns WHERE seen_at < {now} - $1 LIMIT $2 FOR UPDATE SKIP LOCKED;

-- name: delete_overrun
DELETE FROM inbox_stored_overruns WHERE id = $1;
