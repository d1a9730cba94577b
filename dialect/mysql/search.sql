-- Statements for the search by payload and metadata, for MySQL and MariaDB.
-- The contracts are in ../postgres/search.sql.

-- The number that starts at the byte {1} of the array $1. JSON_EXTRACT would parse the whole array
-- for each number.
-- part: number_at
CAST(SUBSTRING_INDEX(REPLACE(SUBSTRING(CAST($1 AS BINARY), {1}, 20), ']', ''), ',', 1) AS SIGNED)

-- The first numbers of $1, with the total size of the earlier rows of the table {1}. InnoDB reads a
-- value to return its length, so a sum over all rows would not limit the work.
-- part: within_bytes
{whole} WITH RECURSIVE g(place, at, seq, earlier) AS (
    SELECT CAST(1 AS SIGNED), CAST(2 AS SIGNED), {number_at 2}, CAST(0 AS DECIMAL(20))
    UNION ALL
    SELECT g.place + 1, g.at + LENGTH(g.seq) + 1, {number_at g.at + LENGTH(g.seq) + 1}, g.earlier + {content_size}
    FROM g LEFT JOIN {1} AS o FORCE INDEX (PRIMARY) ON o.seq = g.seq
    WHERE g.place < $2 AND g.earlier + {content_size} < $3
)

-- part: content_size
COALESCE(LENGTH(o.payload) + LENGTH(o.metadata), 0)

-- part: contents
COALESCE(o.topic, ''), COALESCE(o.message_id, ''), COALESCE(o.state, ''), COALESCE(o.last_error, ''), COALESCE(o.metadata, ''), o.payload

-- name: read_inbox_contents
{within_bytes inbox_stored}
{select_deep} g.seq, COALESCE(o.consumer, ''), {contents}
FROM g LEFT JOIN inbox_stored AS o FORCE INDEX (PRIMARY) ON o.seq = g.seq;

-- name: read_outbox_contents
{within_bytes outbox_messages}
{select_deep} g.seq, '', {contents}
FROM g LEFT JOIN outbox_messages AS o FORCE INDEX (PRIMARY) ON o.seq = g.seq;

-- part: progress
o.rejections, COALESCE(o.last_error, ''), CASE WHEN {1} THEN COALESCE(o.finished_at, o.due_at) END, NULL, o.erased_at IS NOT NULL, o.tenant_id

-- name: list_inbox_newest
SELECT o.seq, o.consumer, o.topic, o.message_id,
       CASE WHEN o.state NOT IN ('processed', 'canceled')
                 AND (SELECT m.state FROM inbox_messages AS m WHERE (m.consumer, m.message_id) = ({owner o.consumer}, o.message_id) AND {same_message o}) = 'p'
            THEN 'processed' ELSE o.state END,
       {progress NOT o.stripped}
FROM inbox_stored AS o FORCE INDEX (PRIMARY) WHERE o.seq < $1 ORDER BY o.seq DESC LIMIT $2;

-- name: list_outbox_newest
SELECT o.seq, '', o.topic, o.message_id, o.state, {progress true}
FROM outbox_messages AS o FORCE INDEX (PRIMARY) WHERE o.seq < $1 ORDER BY o.seq DESC LIMIT $2;

-- name: read_clock
SELECT {now};
