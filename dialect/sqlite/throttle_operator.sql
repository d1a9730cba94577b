-- Statements that show throttled consumers, for SQLite.
-- The contracts are in ../postgres/throttle_operator.sql.

-- name: is_readable
SELECT count(*) = 2 FROM sqlite_master WHERE name IN (trim('inbox_stored_throttles', '"'), trim('inbox_stored_rates', '"'));

-- name: list_limited_consumers
SELECT consumer, limit_name, {now} - nullif(started_at, 0) FROM inbox_stored_throttles WHERE limited_at >= {now} - ?1;
