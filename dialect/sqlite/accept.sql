-- Statements for accepting a message whose ID has a dead row, for SQLite.
-- The contracts are in ../postgres/accept.sql.

-- name: inherit_must_run
UPDATE inbox_stored SET must_run = 1 WHERE seq = ?1;
