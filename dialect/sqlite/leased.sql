-- Statements for leased mode, for SQLite.
-- The contracts are in ../postgres/leased.sql.

-- Returns the microseconds that remain of the lease on a message, matched by message ID or idempotency
-- key. The result is zero or negative if there is no unexpired lease.
--
-- It runs before delete_expired_leases, with the same arguments, because on SQLite one statement cannot
-- both delete expired rows and return the remaining ones.
-- name: read_lease_left
SELECT coalesce(max(i.lease_until - CAST(unixepoch('subsec') * 1000000 AS INTEGER)), 0)
FROM inbox_messages AS i
WHERE ?1 IS NOT NULL AND i.state = 'l' AND {same_message};

-- Selects the inbox rows of the consumer ?2 that have the message ID ?3, or the tenant ?4 and the key ?5.
-- part: same_message
{selective consumer = ?2}
  AND message_id IN (?3, (SELECT k.message_id FROM inbox_messages AS k WHERE k.consumer = ?2 AND k.tenant_id = ?4 AND k.idempotency_key = ?5))

-- It returns the constant row (1, 0, '') for each deleted row, to match the result columns of the other
-- dialects. The separate statement read_lease_left reports the remaining time of an unexpired lease.
-- name: delete_expired_leases
DELETE FROM inbox_messages
WHERE ?1 IS NOT NULL AND state = 'l' AND lease_until < CAST(unixepoch('subsec') * 1000000 AS INTEGER)
  AND {same_message}
RETURNING 1, 0, '';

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
