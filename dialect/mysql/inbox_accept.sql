-- The statement with which package accept takes over from a dead row with the same ID, for MySQL and
-- MariaDB.
-- The contracts are in ../postgres/inbox_accept.sql.

-- name: inherit_must_run
UPDATE inbox_stored SET must_run = true WHERE seq = $1;
