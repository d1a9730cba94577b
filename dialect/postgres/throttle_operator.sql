-- Statements that show throttled consumers and erase their tenants, for PostgreSQL. They need
-- migrations/optional/throttle.sql. Most databases lack it, so callers run is_readable or is_in_catalog
-- first.

-- Whether the table {1} exists and this role may read it. A query on a missing table would write an
-- error to the server's log at every poll.
-- part: readable
coalesce(has_table_privilege(to_regclass('{1}'), 'SELECT'), false)

-- Reports whether the tables can be read. Tables in another schema belong to another inbox.
-- name: is_readable
SELECT {readable inbox_stored_throttles} AND {readable inbox_stored_rates} AND count(DISTINCT relnamespace) = 1
FROM pg_catalog.pg_class WHERE oid IN (to_regclass('inbox_stored'), to_regclass('inbox_stored_throttles'), to_regclass('inbox_stored_rates'));

-- Reports whether the catalog lists one of the tables, whatever the role's privileges. The second column
-- is for a database whose catalog hides tables from the role, and reports whether the throttle's indexes
-- exist.
-- name: is_in_catalog
SELECT count(*) > 0, false FROM pg_catalog.pg_class
WHERE oid IN (to_regclass('inbox_stored_throttles'), to_regclass('inbox_stored_rates'))
  AND relnamespace = (SELECT relnamespace FROM pg_catalog.pg_class WHERE oid = to_regclass('inbox_stored'));

-- Returns the consumers that reached a limit in the last $1 microseconds. Columns: consumer, limit, and
-- the microseconds since a message last started, or NULL. The order lets the plan avoid a disabled table scan.
-- name: list_limited_consumers
SELECT consumer, limit_name, c.micros - nullif(started_at, 0)
FROM inbox_stored_throttles, (SELECT (extract(epoch FROM statement_timestamp()) * 1000000)::bigint AS micros) AS c
WHERE limited_at >= c.micros - $1::bigint ORDER BY consumer;

-- Returns the consumers whose rows name the tenant $1.
-- name: list_consumers_of_tenant
SELECT consumer FROM inbox_stored_rates WHERE tenant_id = $1::text
UNION
(SELECT consumer FROM inbox_stored_throttles WHERE last_tenant = $1::text ORDER BY consumer)
ORDER BY consumer;

-- Locks the row of the consumer $1, and clears its last tenant if that is $2.
-- name: clear_last_tenant
UPDATE inbox_stored_throttles SET last_tenant = coalesce(nullif(last_tenant, $2::text), '') WHERE consumer = $1::text;

-- Deletes a tenant's rate.
--
-- Arguments: $1 consumer, $2 tenant.
-- name: delete_rate
DELETE FROM inbox_stored_rates WHERE consumer = $1::text AND tenant_id = $2::text;
