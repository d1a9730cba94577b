-- Statements of package leases, which implements leased mode, for SQLite.
-- The contracts are in ../postgres/inbox_leases.sql.

-- name: acquire_lease
UPDATE inbox_messages
SET state = 'l', receipt = ?3, lease_until = CAST(unixepoch('subsec') * 1000000 AS INTEGER) + ?4
WHERE consumer = ?1 AND message_id = ?2;

-- name: renew_lease
UPDATE inbox_messages
SET lease_until = CAST(unixepoch('subsec') * 1000000 AS INTEGER) + ?4
WHERE consumer = ?1 AND message_id = ?2 AND receipt = ?3 AND state = 'l';

-- name: complete_lease
UPDATE inbox_messages
SET state = 'p', receipt = NULL, lease_until = NULL, recorded_at = CAST(unixepoch('subsec') * 1000000 AS INTEGER)
WHERE consumer = ?1 AND message_id = ?2 AND receipt = ?3 AND state = 'l';

-- name: release_lease
DELETE FROM inbox_messages
WHERE consumer = ?1 AND message_id = ?2 AND receipt = ?3 AND state = 'l';
