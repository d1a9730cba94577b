-- Statements for the heartbeats of routers, for PostgreSQL. The routers keep the table small, so
-- seen_at has no index.

-- Inserts or renews a router's heartbeat.
--
-- Arguments: $1 ID, $2 name, $3 host, $4 version, $5 JSON array of consumers, $6 purge lag in microseconds,
-- $7 forwards, $8 standalone, $9 JSON array of the consumers that time out.
-- name: write_heartbeat
INSERT INTO inbox_schema_routers (id, name, host, version, consumers, purge_lag, forwards, standalone, timeouts, seen_at)
VALUES ($1::text, $2::text, $3::text, $4::text, $5::text, $6::bigint, $7::boolean, $8::boolean, $9::text, statement_timestamp())
ON CONFLICT (id) DO UPDATE SET consumers = excluded.consumers, purge_lag = excluded.purge_lag, forwards = excluded.forwards,
    timeouts = excluded.timeouts, seen_at = excluded.seen_at;

-- Returns the latest $1 heartbeats, newest first: the first six arguments of write_heartbeat, the time of
-- the heartbeat, the current time, and the other arguments.
-- name: list_heartbeats
SELECT id, name, host, version, consumers, purge_lag,
       (extract(epoch FROM seen_at) * 1000000)::bigint, (extract(epoch FROM statement_timestamp()) * 1000000)::bigint,
       forwards, standalone, timeouts
FROM inbox_schema_routers ORDER BY seen_at DESC LIMIT $1::int;

-- Locks and returns the ID $1 if its heartbeat is over $2 microseconds old. It does not wait for a lock.
-- name: lock_expired_heartbeat
SELECT id FROM inbox_schema_routers
WHERE id = $1::text AND seen_at < statement_timestamp() - $2::bigint * interval '1 microsecond' FOR UPDATE SKIP LOCKED;

-- Deletes the heartbeat with the ID $1.
-- name: delete_heartbeat
DELETE FROM inbox_schema_routers WHERE id = $1::text;
