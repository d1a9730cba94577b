-- Statements for accepting a message whose ID has a dead row, for PostgreSQL. The other statements
-- of Accept are in stored.sql.

-- Records that an accepted message has taken the place of its dead duplicate, so that it cannot be
-- dropped as ignored.
--
-- Arguments: $1 sequence number.
-- name: inherit_must_run
UPDATE inbox_stored SET must_run = true WHERE seq = $1::bigint;
