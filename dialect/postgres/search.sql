-- Statements for the search by payload and metadata, for PostgreSQL. The caller compares the text.

-- Joins the rows o of the table {1} to the first numbers g of $1. octet_length does not read a value
-- that is stored out of line.
-- part: within_bytes
FROM (SELECT n.seq, sum(s.size) OVER (ORDER BY n.place ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) AS earlier
      FROM (SELECT value::bigint AS seq, ordinality AS place FROM json_array_elements_text($1::text::json) WITH ORDINALITY LIMIT $2::int) AS n
      LEFT JOIN LATERAL (SELECT octet_length(payload)::bigint + octet_length(metadata) AS size FROM {1} WHERE seq = n.seq OFFSET 0) AS s ON true) AS g
LEFT JOIN LATERAL (SELECT * FROM {1} WHERE seq = g.seq OFFSET 0) AS o ON true
WHERE coalesce(g.earlier, 0) < $3::bigint

-- part: contents
coalesce(o.topic, ''), coalesce(o.message_id, ''), coalesce(o.state, ''), coalesce(o.last_error, ''), coalesce(o.metadata, ''), o.payload

-- Returns a row for each of the first numbers of an array, in any order. It stops after the message
-- with which the payloads and metadata reach a total size.
--
-- Columns: sequence number, queue name, topic, message ID, state, last error, metadata and payload.
-- All but the first are empty if the message does not exist.
--
-- Arguments: $1 JSON array of sequence numbers without spaces, $2 its length, $3 size in bytes.
-- name: read_inbox_contents
SELECT g.seq, coalesce(o.consumer, ''), {contents}
{within_bytes inbox_stored};

-- Like read_inbox_contents, for the outbox. The queue name is empty.
-- name: read_outbox_contents
SELECT g.seq, '', {contents}
{within_bytes outbox_messages};

-- {1} is the condition for returning a time.
-- part: progress
o.rejections, coalesce(o.last_error, ''),
       CASE WHEN {1} THEN (extract(epoch FROM least(greatest(coalesce(o.finished_at, o.due_at), '0001-01-01'), '9999-12-31')) * 1000000)::bigint END,
       NULL::bigint, o.erased_at IS NOT NULL, o.tenant_id

-- Lists the stored messages in any state, highest number first. It returns the columns of
-- list_inbox_finished in console.sql, with the due time for an unfinished message, and no time for a stripped
-- row. The state is 'processed' if another delivery of the message was processed.
--
-- Arguments: $1 sequence number before which the page starts, $2 page size.
-- name: list_inbox_newest
SELECT o.seq, o.consumer, o.topic, o.message_id,
       CASE WHEN o.state NOT IN ('processed', 'canceled')
                 AND (SELECT m.state FROM inbox_messages AS m WHERE m.consumer = {owner o.consumer} AND m.message_id = o.message_id AND {same_message o}) = 'p'
            THEN 'processed' ELSE o.state END,
       {progress NOT o.stripped}
FROM (SELECT * FROM inbox_stored WHERE seq < $1::bigint ORDER BY seq DESC LIMIT $2::int) AS o ORDER BY o.seq DESC;

-- Like list_inbox_newest, for the outbox.
-- name: list_outbox_newest
SELECT o.seq, '', o.topic, o.message_id, o.state, {progress true}
FROM outbox_messages AS o WHERE o.seq < $1::bigint ORDER BY o.seq DESC LIMIT $2::int;

-- Returns the current time.
-- name: read_clock
SELECT (extract(epoch FROM statement_timestamp()) * 1000000)::bigint;
