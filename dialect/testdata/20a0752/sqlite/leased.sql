-- Statements of the leased mode, for SQLite: the row of a message that is handled outside of a
-- transaction. The table names are the defaults; the library puts the configured ones in their place.

-- How long, in microseconds, the holder of a message still has it: the first half of expire, because
-- one statement changes or reads here. ?1 is not used here: it is the lock wait bound elsewhere.
-- ?2 consumer, ?3 message id, ?4 tenant, ?5 idempotency key or NULL.
-- name: lease_left
SELECT coalesce(max(i.lease_until - CAST(unixepoch('subsec') * 1000000 AS INTEGER)), 0)
FROM inbox_messages AS i
WHERE ?1 IS NOT NULL AND i.state = 'l'
  AND i.rowid IN (SELECT rowid FROM inbox_messages WHERE consumer = ?2 AND message_id = ?3
                  UNION ALL SELECT rowid FROM inbox_messages WHERE consumer = ?2 AND tenant_id = ?4 AND idempotency_key = ?5);

-- Frees a message whose holder has let its lease run out. The row may be another message's, with the
-- same idempotency key. Parameters as above.
-- name: expire
DELETE FROM inbox_messages
WHERE ?1 IS NOT NULL AND state = 'l' AND lease_until < CAST(unixepoch('subsec') * 1000000 AS INTEGER)
  AND rowid IN (SELECT rowid FROM inbox_messages WHERE consumer = ?2 AND message_id = ?3
                UNION ALL SELECT rowid FROM inbox_messages WHERE consumer = ?2 AND tenant_id = ?4 AND idempotency_key = ?5)
RETURNING 1, 0, '';

-- Makes a row that this transaction has staged a leased one. ?1 consumer, ?2 message id, ?3 receipt,
-- ?4 lease in microseconds. The statements below change the row under its receipt only.
-- name: lease
UPDATE inbox_messages
SET state = 'l', receipt = ?3, lease_until = CAST(unixepoch('subsec') * 1000000 AS INTEGER) + ?4
WHERE consumer = ?1 AND message_id = ?2;

-- Extends the lease. Parameters as above.
-- name: renew_lease
UPDATE inbox_messages
SET lease_until = CAST(unixepoch('subsec') * 1000000 AS INTEGER) + ?4
WHERE consumer = ?1 AND message_id = ?2 AND receipt = ?3 AND state = 'l';

-- The message is handled. ?1 consumer, ?2 message id, ?3 receipt.
-- name: complete_lease
UPDATE inbox_messages
SET state = 'p', receipt = NULL, lease_until = NULL, recorded_at = CAST(unixepoch('subsec') * 1000000 AS INTEGER)
WHERE consumer = ?1 AND message_id = ?2 AND receipt = ?3 AND state = 'l';

-- The message was not handled, and may come again at once. Parameters as above.
-- name: release_lease
DELETE FROM inbox_messages
WHERE consumer = ?1 AND message_id = ?2 AND receipt = ?3 AND state = 'l';
