-- Statements that end the wait of an accepted message, for SQLite. The table names are the defaults;
-- the library puts the configured ones in their place. One statement writes one table here, so each
-- has a second half.

-- Marks messages as handled, and returns the numbers of those that were: the ones whose receipt was
-- the current one. ?1 JSON array of {seq, receipt}. It is the first statement of a handler's
-- transaction, and makes the commit of a holder whose lease has been taken over impossible.
-- name: fence
UPDATE inbox_stored AS o
SET state = 'processed', finished_at = CAST(unixepoch('subsec') * 1000000 AS INTEGER),
    receipt = NULL, lease_owner = NULL, lease_until = NULL
FROM json_each(?1) AS g
WHERE o.seq = g.value ->> 'seq' AND o.receipt = g.value ->> 'receipt' AND o.state = 'leased'
RETURNING seq;

-- name: fence_ledger
UPDATE inbox_messages AS m
SET state = 'p', recorded_at = CAST(unixepoch('subsec') * 1000000 AS INTEGER)
FROM json_each(?1) AS g JOIN inbox_stored AS o ON o.seq = g.value ->> 'seq'
WHERE o.state = 'processed' AND m.consumer = o.consumer AND m.message_id = o.message_id AND m.state = 'a'
RETURNING message_id;

-- Makes a message dead that is held under a receipt, so that it may come again, and returns its
-- number. ?1 number, ?2 receipt, ?3 error, ?4 attempts.
-- name: fence_bury
UPDATE inbox_stored
SET state = 'dead', finished_at = CAST(unixepoch('subsec') * 1000000 AS INTEGER), last_error = ?3, rejections = ?4,
    receipt = NULL, lease_owner = NULL, lease_until = NULL
WHERE seq = ?1 AND receipt = ?2 AND state = 'leased'
RETURNING seq;

-- name: fence_bury_ledger
DELETE FROM inbox_messages
WHERE (consumer, message_id) = (SELECT consumer, message_id FROM inbox_stored WHERE seq = ?1 AND ?2 IS NOT NULL AND ?3 IS NOT NULL AND ?4 IS NOT NULL AND state = 'dead')
  AND state = 'a'
RETURNING message_id;
