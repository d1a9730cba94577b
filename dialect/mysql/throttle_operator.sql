-- Statements that show throttled consumers, for MySQL and MariaDB.
-- The contracts are in ../postgres/throttle_operator.sql.

-- name: is_readable
SELECT {is_visible inbox_stored_throttles} AND {is_visible inbox_stored_rates};

-- name: list_limited_consumers
SELECT consumer, limit_name, {now} - NULLIF(started_at, 0) FROM inbox_stored_throttles WHERE limited_at >= {now} - $1;
