-- Statements of package leases, which implements leased mode, for MySQL and MariaDB.
-- The contracts are in ../postgres/inbox_leases.sql.

-- name: acquire_lease
UPDATE inbox_messages SET state = 'l', receipt = $3, lease_until = {now} + $4 WHERE consumer = $1 AND message_id = $2;

-- If the expiry time would stay the same, one microsecond is added. With most driver settings an unchanged
-- row does not count as affected, and the caller would conclude that the lease is lost.
-- name: renew_lease
UPDATE inbox_messages SET lease_until = {now} + $4 + (lease_until = {now} + $4)
WHERE consumer = $1 AND message_id = $2 AND receipt = $3 AND state = 'l';

-- name: complete_lease
UPDATE inbox_messages SET state = 'p', receipt = NULL, lease_until = NULL, recorded_at = {now}
WHERE consumer = $1 AND message_id = $2 AND receipt = $3 AND state = 'l';

-- name: release_lease
DELETE m, k FROM inbox_messages AS m FORCE INDEX (PRIMARY) {with_key}
WHERE m.consumer = $1 AND m.message_id = $2 AND m.receipt = $3 AND m.state = 'l';
