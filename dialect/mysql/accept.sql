-- Statements for accepting a message whose ID has a dead row, for MySQL and MariaDB.
-- The contracts are in ../postgres/accept.sql.

-- name: inherit_must_run
UPDATE inbox_stored SET must_run = true WHERE seq = $1;
