-- Statements that mark a message of the durable inbox (stored by Accept, then leased by a subscriber) as
-- processed or dead, for SQLite.
-- The contracts are in ../postgres/fence.sql.
--
-- A SQLite statement writes only one table, so each operation has a second statement for inbox_messages.

-- It updates only inbox_stored, and returns only the sequence numbers.
-- name: mark_processed
UPDATE inbox_stored AS o
SET state = 'processed', finished_at = CAST(unixepoch('subsec') * 1000000 AS INTEGER),
    lease_token = NULL, lease_owner = NULL, lease_until = NULL,
    expired_leases = NULL, first_expired_at = NULL, last_expired_at = NULL
{from_leases}
RETURNING seq;

-- Marks rows of inbox_messages as processed, and returns their message IDs. It runs with the same argument
-- after mark_processed, which has marked the same messages as processed in inbox_stored.
--
-- Arguments: ?1 JSON array of {seq, lease_token}.
-- name: mark_inbox_rows_processed
UPDATE inbox_messages AS m
SET state = 'p', recorded_at = CAST(unixepoch('subsec') * 1000000 AS INTEGER)
FROM (SELECT o.consumer, o.message_id FROM {elements ?1} AS g CROSS JOIN inbox_stored AS o
      WHERE {seq o} = g.value ->> 'seq' AND o.state = 'processed' LIMIT -1) AS o
WHERE m.consumer = o.consumer AND {selective m.message_id = o.message_id} AND m.state = 'a'
RETURNING message_id;

-- It leaves the inbox row to delete_inbox_row_of_dead.
-- name: mark_claimed_dead
UPDATE inbox_stored
SET state = 'dead', must_run = 1, finished_at = CAST(unixepoch('subsec') * 1000000 AS INTEGER), last_error = ?3, rejections = ?4,
    lease_token = NULL, lease_owner = NULL, lease_until = NULL,
    expired_leases = NULL, first_expired_at = NULL, last_expired_at = NULL
WHERE seq = ?1 AND lease_token = ?2 AND state = 'leased'
RETURNING seq;

-- Deletes the inbox row of the message that mark_claimed_dead has marked as dead, so that a replay or a
-- new Accept of the message is not treated as a duplicate. Returns the message ID. It runs after
-- mark_claimed_dead, with the same arguments.
--
-- Arguments:
--   ?1  sequence number
--   ?2  unused, must not be NULL
--   ?3  unused, must not be NULL
--   ?4  unused, must not be NULL
-- name: delete_inbox_row_of_dead
DELETE FROM inbox_messages
WHERE (consumer, message_id) = (SELECT consumer, message_id FROM inbox_stored WHERE seq = ?1 AND ?2 IS NOT NULL AND ?3 IS NOT NULL AND ?4 IS NOT NULL AND state = 'dead')
  AND state = 'a'
RETURNING message_id;

-- name: mark_started
UPDATE inbox_stored SET lease_owner = replace(lease_owner, ?3, '')
WHERE seq = ?1 AND lease_token = ?2 AND state = 'leased'
RETURNING seq;
