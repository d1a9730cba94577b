-- Statements for the search by payload and metadata, for SQLite.
-- The contracts are in ../postgres/search.sql.

-- The first numbers of ?1, with the total size of the earlier rows of the table {1}. SQLite reads a
-- value to return its length in bytes, so a sum over all rows would not limit the work.
-- part: within_bytes
WITH RECURSIVE sizes(place, seq, earlier) AS (
    SELECT 1, ?1 ->> 0, 0
    UNION ALL
    SELECT g.place + 1, ?1 ->> g.place,
           g.earlier + coalesce((SELECT length(CAST(o.payload AS BLOB)) + length(CAST(o.metadata AS BLOB)) FROM {1} AS o WHERE {seq o} = g.seq), 0)
    FROM sizes AS g WHERE g.place < ?2 AND g.earlier < ?3
), g AS (SELECT seq FROM sizes WHERE earlier < ?3)

-- part: contents
coalesce(o.topic, ''), coalesce(o.message_id, ''), coalesce(o.state, ''), coalesce(o.last_error, ''), coalesce(o.metadata, ''), o.payload

-- name: read_inbox_contents
{within_bytes inbox_stored}
SELECT g.seq, coalesce(o.consumer, ''), {contents}
FROM g LEFT JOIN inbox_stored AS o ON {seq o} = g.seq;

-- name: read_outbox_contents
{within_bytes outbox_messages}
SELECT g.seq, '', {contents}
FROM g LEFT JOIN outbox_messages AS o ON {seq o} = g.seq;

-- part: progress
o.rejections, coalesce(o.last_error, ''), CASE WHEN {1} THEN coalesce(o.finished_at, o.due_at) END, NULL, o.erased_at IS NOT NULL, o.tenant_id

-- name: list_inbox_newest
SELECT o.seq, o.consumer, o.topic, o.message_id,
       CASE WHEN o.state NOT IN ('processed', 'canceled')
                 AND (SELECT m.state FROM inbox_messages AS m WHERE m.consumer = {owner o.consumer} AND m.message_id = o.message_id AND {same_message o}) = 'p'
            THEN 'processed' ELSE o.state END,
       {progress NOT o.stripped}
FROM inbox_stored AS o WHERE {seq o} < ?1 ORDER BY o.seq DESC LIMIT ?2;

-- name: list_outbox_newest
SELECT o.seq, '', o.topic, o.message_id, o.state, {progress true}
FROM outbox_messages AS o WHERE {seq o} < ?1 ORDER BY o.seq DESC LIMIT ?2;

-- name: read_clock
SELECT {now};
