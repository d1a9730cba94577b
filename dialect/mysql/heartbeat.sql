-- Statements for the heartbeats of routers, for MySQL and MariaDB.
-- The contracts are in ../postgres/heartbeat.sql.

-- name: write_heartbeat
INSERT INTO inbox_schema_routers (id, name, host, version, consumers, purge_lag, forwards, standalone, timeouts, seen_at)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, {now})
ON DUPLICATE KEY UPDATE consumers = VALUES(consumers), purge_lag = VALUES(purge_lag), forwards = VALUES(forwards),
    timeouts = VALUES(timeouts), seen_at = VALUES(seen_at);

-- name: list_heartbeats
SELECT id, name, host, version, consumers, purge_lag, seen_at, {now}, forwards, standalone, timeouts
FROM inbox_schema_routers ORDER BY seen_at DESC LIMIT $1;

-- name: lock_expired_heartbeat
SELECT id FROM inbox_schema_routers WHERE id = $1 AND seen_at < {now} - $2 FOR UPDATE SKIP LOCKED;

-- name: delete_heartbeat
DELETE FROM inbox_schema_routers WHERE id = $1;
