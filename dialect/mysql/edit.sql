-- Statements that edit a dead message before it is replayed or requeued, for MySQL and MariaDB.
-- The contracts are in ../postgres/edit.sql.

-- Locks the dead row with sequence number $1 by updating it. The UPDATE increments attempt only so
-- that the row counts as affected: with most driver settings, an unchanged row does not. The replay
-- or requeue that follows the edit resets attempt to 0.
-- part: hold
FORCE INDEX (PRIMARY) SET attempt = attempt + 1 WHERE seq = $1 AND state = 'dead'

-- Sets the payload $2 and the metadata $3 of the dead row $1. A NULL argument keeps the current
-- value.
-- part: change
FORCE INDEX (PRIMARY) SET payload = COALESCE($2, payload), metadata = COALESCE($3, metadata) WHERE seq = $1 AND state = 'dead'

-- The finished_at value for the saved original of an edited message. It is 30 days from now, so
-- that the purge keeps the original for at least that long.
-- part: until
{now} + 2592000000000

-- name: lock_inbox_dead
UPDATE inbox_stored {hold};

-- name: save_inbox_original
{number_in inbox_stored};
INSERT INTO inbox_stored (seq, consumer, topic, message_id, tenant_id, idempotency_key, ordering_key, payload, metadata, content_type, source, occurred_at,
                          rejections, last_error, state, due_at, finished_at)
SELECT {first}, CONCAT(o.consumer, $2), o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key, o.payload, o.metadata, o.content_type, o.source, o.occurred_at,
       o.rejections, CONCAT($3, o.last_error), 'processed', {now}, {until}
FROM inbox_stored AS o
WHERE o.seq = $1
  AND NOT EXISTS (SELECT 1 FROM inbox_stored AS k FORCE INDEX (inbox_stored_id) WHERE k.consumer = CONCAT(o.consumer, $2) AND k.message_id = o.message_id);

-- name: edit_inbox_dead
UPDATE inbox_stored {change};

-- name: read_inbox_original
SELECT o.seq, o.consumer, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key, o.payload, o.metadata, o.content_type, o.source,
       o.occurred_at, o.rejections, o.last_error, o.due_at
FROM inbox_stored AS o WHERE o.seq = $1 AND o.state = 'processed' AND LOCATE($2, o.consumer) > 0;

-- name: lock_outbox_dead
UPDATE outbox_messages {hold};

-- The topic under which the original of an edited outbox message o is saved: its topic plus the
-- suffix $2. The original topic is truncated if the result would exceed 255 bytes.
-- part: copied
CONCAT(LEFT(o.topic, 255 - LENGTH($2)), $2)

-- name: save_outbox_original
{number_in outbox_messages};
INSERT INTO outbox_messages_ids (identity, seq)
SELECT CONCAT('i', {copied}, 0x00, o.message_id), {first} FROM outbox_messages AS o
WHERE o.seq = $1 AND NOT EXISTS (SELECT 1 FROM outbox_messages_ids AS i WHERE i.identity = CONCAT('i', {copied}, 0x00, o.message_id));
INSERT INTO outbox_messages (seq, topic, message_id, tenant_id, ordering_key, payload, metadata, content_type, source, occurred_at,
                             rejections, last_error, state, due_at, finished_at)
SELECT i.seq, {copied}, o.message_id, o.tenant_id, o.ordering_key, o.payload, o.metadata, o.content_type, o.source, o.occurred_at,
       o.rejections, CONCAT($3, o.last_error), 'forwarded', {now}, {until}
FROM outbox_messages AS o STRAIGHT_JOIN outbox_messages_ids AS i FORCE INDEX (PRIMARY) ON i.identity = CONCAT('i', {copied}, 0x00, o.message_id)
WHERE o.seq = $1 AND i.seq = {first};

-- name: edit_outbox_dead
UPDATE outbox_messages {change};
