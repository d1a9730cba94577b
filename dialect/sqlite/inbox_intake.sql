-- The statement of package intake, for SQLite.
-- The contracts are in ../postgres/inbox_intake.sql.

-- SQLite counts the changed rows of each connection.
-- name: count_writes
SELECT 'writes', total_changes();
