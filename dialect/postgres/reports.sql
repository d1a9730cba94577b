-- Statements for the reports that accompany heartbeats, for PostgreSQL. They need migration 8. The
-- routers keep both tables small.

-- name: available
SELECT {readable inbox_schema_routers} AND {readable inbox_schema_reports};

-- Arguments: $1 ID of the heartbeat, $2 forwards, $3 standalone, $4 JSON array of consumers that time out.
-- name: write
INSERT INTO inbox_schema_reports (id, forwards, standalone, timeouts) VALUES ($1::text, $2::boolean, $3::boolean, $4::text)
ON CONFLICT (id) DO UPDATE SET timeouts = excluded.timeouts;

-- Like read in heartbeat.sql, followed by the columns of the report, which are NULL if there is none.
-- name: read
SELECT h.id, h.name, h.host, h.version, h.consumers, h.purge_lag,
       (extract(epoch FROM h.seen_at) * 1000000)::bigint, (extract(epoch FROM statement_timestamp()) * 1000000)::bigint,
       r.forwards, r.standalone, r.timeouts
FROM inbox_schema_routers AS h LEFT JOIN inbox_schema_reports AS r ON r.id = h.id ORDER BY h.seen_at DESC LIMIT $1::int;

-- Locks and returns the IDs of up to $1 reports without a heartbeat. It does not wait for a lock.
-- name: lock_orphans
SELECT r.id FROM inbox_schema_reports AS r WHERE (SELECT 1 FROM inbox_schema_routers AS h WHERE h.id = r.id) IS NULL
LIMIT $1::int FOR UPDATE SKIP LOCKED;

-- name: delete
DELETE FROM inbox_schema_reports WHERE id = $1::text;
