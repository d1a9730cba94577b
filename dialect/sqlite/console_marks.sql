-- Statements that tell the console which messages were canceled or erased, for SQLite.
--
-- Each returns a row per marked message: sequence number, consumer, message ID, whether it was
-- canceled, and whether it was erased. Only the columns that the argument names are filled in.

-- Whether the mark m shows that the row o was canceled, and that it was erased. A mark counts only
-- if the row agrees with it, because the number of a deleted row can be reused before the purge
-- deletes its mark.
-- part: marked
coalesce(m.canceled_at >= o.finished_at, false), m.erased_at IS NOT NULL AND length(o.payload) = 0 AND o.metadata = '{}'
       AND coalesce(o.ordering_key, o.content_type, o.source) IS NULL

-- ?1 is a JSON array of sequence numbers.
-- name: inbox_marks
SELECT m.seq, '', '', {marked}
FROM json_each(?1) AS g CROSS JOIN inbox_stored_marks AS m ON m.seq = g.value CROSS JOIN inbox_stored AS o ON {seq o} = m.seq;

-- name: outbox_marks
SELECT m.seq, '', '', {marked}
FROM json_each(?1) AS g CROSS JOIN outbox_messages_marks AS m ON m.seq = g.value CROSS JOIN outbox_messages AS o ON {seq o} = m.seq;

-- Looks up rows of inbox_messages. ?1 is a JSON array of objects with the fields consumer and id.
-- The stored message can be in the consumer's main queue or in its retry queue.
-- name: handled_marks
SELECT 0, g.consumer, g.id, {marked}
FROM (SELECT value ->> 'consumer' AS consumer, value ->> 'id' AS id FROM json_each(?1)) AS g
CROSS JOIN inbox_stored AS o ON {seq o} IN (
    (SELECT s.seq FROM inbox_stored AS s WHERE s.consumer = g.consumer AND s.message_id = g.id),
    (SELECT s.seq FROM inbox_stored AS s WHERE s.consumer = {retry_queue g.consumer} AND s.message_id = g.id))
CROSS JOIN inbox_stored_marks AS m ON m.seq = o.seq;

-- Returns the sequence numbers of the inbox rows that may be canceled.
-- name: inbox_canceled
SELECT seq FROM inbox_stored_marks WHERE canceled_at IS NOT NULL;
