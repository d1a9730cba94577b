-- Statements for the heartbeats of routers, for SQLite.
-- The contracts are in ../postgres/heartbeat.sql.

-- name: write_heartbeat
INSERT INTO inbox_schema_routers (id, name, host, version, consumers, purge_lag, forwards, standalone, timeouts, seen_at)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, {now})
ON CONFLICT (id) DO UPDATE SET consumers = excluded.consumers, purge_lag = excluded.purge_lag, forwards = excluded.forwards,
    timeouts = excluded.timeouts, seen_at = excluded.seen_at;

-- name: list_heartbeats
SELECT id, name, host, version, consumers, purge_lag, seen_at, {now}, forwards, standalone, timeouts
FROM inbox_schema_routers ORDER BY seen_at DESC LIMIT ?1;

-- name: lock_expired_heartbeat
SELECT id FROM inbox_schema_routers WHERE id = ?1 AND seen_at < {now} - ?2;

-- name: delete_heartbeat
DELETE FROM inbox_schema_routers WHERE id = ?1;
