-- Statements for leased mode, for SQLite. In leased mode the handler runs outside a transaction,
-- and the message's inbox row holds a lease. The receipt column stores the lease token. Leases
-- expire by the database's clock.

-- Returns the microseconds that remain of the lease on a message, matched by message ID or
-- idempotency key. The result is zero or negative if there is no unexpired lease.
--
-- Arguments:
--   ?1  lock wait timeout (ignored, but must not be NULL)
--   ?2  consumer
--   ?3  message ID
--   ?4  tenant
--   ?5  idempotency key or NULL
--
-- This statement runs before expire, because on SQLite one statement cannot both delete expired
-- rows and return the remaining ones.
-- name: read_lease_left
SELECT coalesce(max(i.lease_until - CAST(unixepoch('subsec') * 1000000 AS INTEGER)), 0)
FROM inbox_messages AS i
WHERE ?1 IS NOT NULL AND i.state = 'l' AND {same_message};

-- Selects the inbox rows of the consumer ?2 that have the message ID ?3, or the tenant ?4 and the key ?5.
-- part: same_message
{selective consumer = ?2}
  AND message_id IN (?3, (SELECT k.message_id FROM inbox_messages AS k WHERE k.consumer = ?2 AND k.tenant_id = ?4 AND k.idempotency_key = ?5))

-- Deletes inbox rows whose lease has expired and that have the given message ID or idempotency key,
-- so that the message can be handled again. Returns the constant row (1, 0, '') for each deleted
-- row, to match the result columns of the other dialects. The separate statement read_lease_left reports
-- the remaining time of an unexpired lease.
--
-- Arguments:
--   ?1  lock wait timeout (ignored, but must not be NULL)
--   ?2  consumer
--   ?3  message ID
--   ?4  tenant
--   ?5  idempotency key or NULL
--
-- The expired row may belong to another message with the same idempotency key. It is deleted too,
-- because it would otherwise block this message until the other message is redelivered.
-- name: delete_expired_leases
DELETE FROM inbox_messages
WHERE ?1 IS NOT NULL AND state = 'l' AND lease_until < CAST(unixepoch('subsec') * 1000000 AS INTEGER)
  AND {same_message}
RETURNING 1, 0, '';

-- Puts a lease on the inbox row that the begin statement has inserted in this transaction.
--
-- Arguments: ?1 consumer, ?2 message ID, ?3 lease token, ?4 lease duration in microseconds.
-- name: acquire_lease
UPDATE inbox_messages
SET state = 'l', receipt = ?3, lease_until = CAST(unixepoch('subsec') * 1000000 AS INTEGER) + ?4
WHERE consumer = ?1 AND message_id = ?2;

-- Sets a lease to expire the given duration from now. It changes no row if the lease token is no
-- longer current.
--
-- Arguments: ?1 consumer, ?2 message ID, ?3 lease token, ?4 lease duration in microseconds.
-- name: renew_lease
UPDATE inbox_messages
SET lease_until = CAST(unixepoch('subsec') * 1000000 AS INTEGER) + ?4
WHERE consumer = ?1 AND message_id = ?2 AND receipt = ?3 AND state = 'l';

-- Marks a leased inbox row as processed. It changes no row if the lease token is no longer current.
--
-- Arguments: ?1 consumer, ?2 message ID, ?3 lease token.
-- name: complete_lease
UPDATE inbox_messages
SET state = 'p', receipt = NULL, lease_until = NULL, recorded_at = CAST(unixepoch('subsec') * 1000000 AS INTEGER)
WHERE consumer = ?1 AND message_id = ?2 AND receipt = ?3 AND state = 'l';

-- Deletes a leased inbox row, so that the next delivery of the message is handled immediately. It
-- deletes nothing if the lease token is no longer current.
--
-- Arguments: ?1 consumer, ?2 message ID, ?3 lease token.
-- name: release_lease
DELETE FROM inbox_messages
WHERE consumer = ?1 AND message_id = ?2 AND receipt = ?3 AND state = 'l';
