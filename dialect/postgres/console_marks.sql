-- Statements that tell the console which messages were canceled or erased, for PostgreSQL.
--
-- Each returns a row per marked message: sequence number, consumer, message ID, whether it was
-- canceled, and whether it was erased. Only the columns that the argument names are filled in.

-- Whether the mark m shows that the row o was canceled, and that it was erased. A mark counts only
-- if the row agrees with it, because the number of a deleted row can be reused before the purge
-- deletes its mark.
-- part: marked
coalesce(m.canceled_at >= o.finished_at, false), m.erased_at IS NOT NULL AND octet_length(o.payload) = 0 AND o.metadata = '{}'
       AND coalesce(o.ordering_key, o.content_type, o.source) IS NULL

-- Whether the table {1} and its marks are in one schema. Marks that search_path finds in another
-- schema belong to other messages.
-- part: own_marks
(SELECT count(DISTINCT relnamespace) = 1 FROM pg_catalog.pg_class WHERE oid IN (to_regclass('{1}'), to_regclass('{1}_marks')))

-- A role that uses only the inbox or only the outbox needs only the marks of that table.
-- name: available
SELECT ({readable inbox_stored_marks} OR NOT {readable inbox_stored})
   AND ({readable outbox_messages_marks} OR NOT {readable outbox_messages});

-- $1 is a JSON array of sequence numbers.
-- name: inbox_marks
SELECT m.seq, '', '', {marked}
FROM inbox_stored AS o, LATERAL (SELECT * FROM inbox_stored_marks WHERE seq = o.seq OFFSET 0) AS m
WHERE {own_marks inbox_stored} AND o.seq = ANY (ARRAY(SELECT json_array_elements_text($1::text::json)::bigint));

-- name: outbox_marks
SELECT m.seq, '', '', {marked}
FROM outbox_messages AS o, LATERAL (SELECT * FROM outbox_messages_marks WHERE seq = o.seq OFFSET 0) AS m
WHERE {own_marks outbox_messages} AND o.seq = ANY (ARRAY(SELECT json_array_elements_text($1::text::json)::bigint));

-- Looks up rows of inbox_messages. $1 is a JSON array of objects with the fields consumer and id.
-- The stored message can be in the consumer's main queue or in its retry queue.
-- name: handled_marks
SELECT 0::bigint, g.consumer, g.id, found.*
FROM json_to_recordset($1::text::json) AS g(consumer text, id text) CROSS JOIN LATERAL (
    SELECT {marked} FROM inbox_stored AS o, LATERAL (SELECT * FROM inbox_stored_marks WHERE seq = o.seq OFFSET 0) AS m
    WHERE o.consumer IN (g.consumer, {retry_queue g.consumer}) AND o.message_id = g.id OFFSET 0) AS found
WHERE {own_marks inbox_stored};

-- Returns the sequence numbers of the inbox rows that may be canceled.
-- name: inbox_canceled
SELECT seq FROM inbox_stored_marks WHERE canceled_at IS NOT NULL;
