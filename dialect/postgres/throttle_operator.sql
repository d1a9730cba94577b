-- Statements that show throttled consumers, for PostgreSQL.
--
-- They need migrations/optional/throttle.sql. Most databases lack it, so callers run is_readable first.

-- Whether the table {1} exists and this role may read it. A query on a missing table would write an
-- error to the server's log at every poll.
-- part: readable
coalesce(has_table_privilege(to_regclass('{1}'), 'SELECT'), false)

-- Reports whether the tables can be read. Tables in another schema belong to another inbox.
-- name: is_readable
SELECT {readable inbox_stored_throttles} AND {readable inbox_stored_rates} AND count(DISTINCT relnamespace) = 1
FROM pg_catalog.pg_class WHERE oid IN (to_regclass('inbox_stored'), to_regclass('inbox_stored_throttles'), to_regclass('inbox_stored_rates'));

-- Returns the consumers that reached a limit in the last $1 microseconds. Columns: consumer, limit, and
-- the microseconds since a message last started, or NULL. The order lets the plan avoid a disabled table scan.
-- name: list_limited_consumers
SELECT consumer, limit_name, c.micros - nullif(started_at, 0)
FROM inbox_stored_throttles, (SELECT (extract(epoch FROM statement_timestamp()) * 1000000)::bigint AS micros) AS c
WHERE limited_at >= c.micros - $1::bigint ORDER BY consumer;
