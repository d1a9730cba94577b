-- Statements for the heartbeats of routers, for PostgreSQL. The routers keep the table small, so
-- seen_at has no index.

-- name: available
SELECT {readable inbox_schema_routers};

-- Arguments: $1 ID, $2 name, $3 host, $4 version, $5 JSON array of consumers, $6 purge lag in microseconds.
-- name: write
INSERT INTO inbox_schema_routers (id, name, host, version, consumers, purge_lag, seen_at)
VALUES ($1::text, $2::text, $3::text, $4::text, $5::text, $6::bigint, statement_timestamp())
ON CONFLICT (id) DO UPDATE SET purge_lag = excluded.purge_lag, seen_at = excluded.seen_at;

-- Returns the latest $1 heartbeats, newest first: the arguments of write, the time of the heartbeat
-- and the current time.
-- name: read
SELECT id, name, host, version, consumers, purge_lag,
       (extract(epoch FROM seen_at) * 1000000)::bigint, (extract(epoch FROM statement_timestamp()) * 1000000)::bigint
FROM inbox_schema_routers ORDER BY seen_at DESC LIMIT $1::int;

-- Locks and returns the ID $1 if its heartbeat is over $2 microseconds old. It does not wait for a lock.
-- name: lock_expired
SELECT id FROM inbox_schema_routers
WHERE id = $1::text AND seen_at < statement_timestamp() - $2::bigint * interval '1 microsecond' FOR UPDATE SKIP LOCKED;

-- name: delete
DELETE FROM inbox_schema_routers WHERE id = $1::text;
