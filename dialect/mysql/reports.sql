-- Statements for the reports that accompany heartbeats, for MySQL and MariaDB. The PostgreSQL file
-- documents their arguments and results.

-- name: write
INSERT INTO inbox_schema_reports (id, forwards, standalone, timeouts) VALUES ($1, $2, $3, $4)
ON DUPLICATE KEY UPDATE timeouts = VALUES(timeouts);

-- name: read
SELECT h.id, h.name, h.host, h.version, h.consumers, h.purge_lag, h.seen_at, {now}, r.forwards, r.standalone, r.timeouts
FROM inbox_schema_routers AS h LEFT JOIN inbox_schema_reports AS r ON r.id = h.id ORDER BY h.seen_at DESC LIMIT $1;

-- name: lock_orphans
SELECT r.id FROM inbox_schema_reports AS r WHERE (SELECT 1 FROM inbox_schema_routers AS h WHERE h.id = r.id) IS NULL
LIMIT $1 FOR UPDATE SKIP LOCKED;

-- name: delete
DELETE FROM inbox_schema_reports WHERE id = $1;
