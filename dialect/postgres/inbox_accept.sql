-- The statement with which package accept takes over from a dead row with the same ID, for PostgreSQL.
--
-- The other statements of Accept are in inbox_sqlqueue.sql.

-- Records that an accepted message has taken the place of its dead duplicate, so that it cannot be
-- dropped as ignored.
--
-- Arguments: $1 sequence number.
-- name: inherit_must_run
UPDATE inbox_stored SET must_run = true WHERE seq = $1::bigint;
