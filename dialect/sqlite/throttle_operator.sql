-- Statements that show throttled consumers and erase their tenants, for SQLite.
-- The contracts are in ../postgres/throttle_operator.sql.

-- name: is_readable
SELECT count(*) = 2 FROM sqlite_master WHERE name IN (trim('inbox_stored_throttles', '"'), trim('inbox_stored_rates', '"'));

-- name: is_in_catalog
SELECT count(*) > 0, 0 FROM sqlite_master WHERE name IN (trim('inbox_stored_throttles', '"'), trim('inbox_stored_rates', '"'));

-- name: list_limited_consumers
SELECT consumer, limit_name, {now} - nullif(started_at, 0) FROM inbox_stored_throttles WHERE limited_at >= {now} - ?1;

-- name: list_consumers_of_tenant
SELECT consumer FROM inbox_stored_rates WHERE tenant_id = ?1
UNION
SELECT consumer FROM inbox_stored_throttles WHERE last_tenant = ?1
ORDER BY consumer;

-- name: clear_last_tenant
UPDATE inbox_stored_throttles SET last_tenant = '' WHERE consumer = ?1 AND last_tenant = ?2;

-- name: delete_rate
DELETE FROM inbox_stored_rates WHERE consumer = ?1 AND tenant_id = ?2;
