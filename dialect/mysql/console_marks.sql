-- Statements that tell the console which messages were canceled or erased, for MySQL and MariaDB.
--
-- Each returns a row per marked message: sequence number, consumer, message ID, whether it was
-- canceled, and whether it was erased. Only the columns that the argument names are filled in.

-- Whether the mark m shows that the row o was canceled, and that it was erased. A mark counts only
-- if the row agrees with it, because the number of a deleted row can be reused before the purge
-- deletes its mark.
-- part: marked
COALESCE(m.canceled_at >= o.finished_at, false), m.erased_at IS NOT NULL AND LENGTH(o.payload) = 0 AND o.metadata = '{}'
       AND COALESCE(o.ordering_key, o.content_type, o.source) IS NULL

-- $1 is a JSON array of sequence numbers.
-- name: inbox_marks
SELECT m.seq, '', '', {marked}
FROM {seqs $1} STRAIGHT_JOIN inbox_stored_marks AS m FORCE INDEX (PRIMARY) ON m.seq = g.seq {row inbox_stored};

-- name: outbox_marks
SELECT m.seq, '', '', {marked}
FROM {seqs $1} STRAIGHT_JOIN outbox_messages_marks AS m FORCE INDEX (PRIMARY) ON m.seq = g.seq {row outbox_messages};

-- The marks of the messages $1 in the queue {1}.
-- part: marks_in
SELECT 0, g.consumer, g.id, {marked}
FROM {messages $1}
STRAIGHT_JOIN inbox_stored AS o FORCE INDEX (inbox_stored_id) ON o.consumer = {1} AND o.message_id = g.id
STRAIGHT_JOIN inbox_stored_marks AS m FORCE INDEX (PRIMARY) ON m.seq = o.seq

-- Looks up rows of inbox_messages. $1 is a JSON array of objects with the fields consumer and id.
-- The stored message can be in the consumer's main queue or in its retry queue.
-- name: handled_marks
{marks_in g.consumer}
UNION ALL
{marks_in {retry_queue g.consumer}};

-- Returns the sequence numbers of the inbox rows that may be canceled.
-- name: inbox_canceled
SELECT seq FROM inbox_stored_marks WHERE canceled_at IS NOT NULL;
