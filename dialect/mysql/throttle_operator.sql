-- Statements that show throttled consumers and erase their tenants, for MySQL and MariaDB.
-- The contracts are in ../postgres/throttle_operator.sql.

-- The catalog omits a table on which the user has no privilege.
-- part: visible
EXISTS (SELECT 1 FROM information_schema.tables
        WHERE table_schema = IF(LOCATE('.', '{1}') > 0, REPLACE(SUBSTRING_INDEX('{1}', '.', 1), '`', ''), DATABASE())
          AND table_name = REPLACE(SUBSTRING_INDEX('{1}', '.', -1), '`', ''))

-- name: is_readable
SELECT {visible inbox_stored_throttles} AND {visible inbox_stored_rates};

-- name: is_in_catalog
SELECT {visible inbox_stored_throttles} OR {visible inbox_stored_rates},
       EXISTS (SELECT 1 {indexes_of inbox_stored} AND index_name = {name_of inbox_stored_tenant_due});

-- name: list_limited_consumers
SELECT consumer, limit_name, {now} - NULLIF(started_at, 0) FROM inbox_stored_throttles WHERE limited_at >= {now} - $1;

-- name: list_consumers_of_tenant
SELECT consumer FROM inbox_stored_rates FORCE INDEX (PRIMARY) WHERE tenant_id = $1
UNION
SELECT consumer FROM inbox_stored_throttles WHERE last_tenant = $1
ORDER BY consumer;

-- name: clear_last_tenant
UPDATE inbox_stored_throttles SET last_tenant = IF(last_tenant = $2, '', last_tenant) WHERE consumer = $1;

-- name: delete_rate
DELETE FROM inbox_stored_rates WHERE consumer = $1 AND tenant_id = $2;
