-- Statements of package ordering, which finds the stored messages that block a broker's message, for MySQL
-- and MariaDB.
-- The contracts are in ../postgres/inbox_ordering.sql.

-- name: find_key_head
{head};

-- part: head
SELECT message_id FROM (
    (SELECT seq, message_id FROM inbox_stored FORCE INDEX (inbox_stored_order) WHERE consumer = $1 AND lane = $2 ORDER BY seq LIMIT 1)
    UNION ALL
    (SELECT seq, message_id FROM (
         SELECT seq, message_id, attempt, due_at FROM inbox_stored FORCE INDEX (inbox_stored_order)
         WHERE consumer = {owner $1} AND lane = $2 ORDER BY seq LIMIT 1) AS head
     WHERE attempt > 0 OR due_at <= {now})
) AS heads ORDER BY seq LIMIT 1

-- part: keyed
SELECT seq FROM inbox_stored FORCE INDEX (inbox_stored_order) WHERE consumer = $1 AND {1} AND topic = $3

-- name: find_topic_head
SELECT COALESCE(({head}), ''),
       CASE WHEN CAST($2 AS BINARY) = CAST($4 AS BINARY) THEN COALESCE(({keyed lane < $4} LIMIT 1), ({keyed lane > $4} LIMIT 1))
            ELSE ({keyed lane = $4} LIMIT 1) END IS NOT NULL;

-- name: find_stored_keys_and_ids
SELECT g.n, 0 FROM JSON_TABLE($3, '$[*]' COLUMNS (n FOR ORDINALITY, k VARBINARY(255) PATH '$')) AS g
WHERE COALESCE((SELECT seq FROM inbox_stored FORCE INDEX (inbox_stored_order) WHERE consumer = $1 AND lane = g.k LIMIT 1),
               (SELECT seq FROM inbox_stored FORCE INDEX (inbox_stored_order) WHERE consumer = $2 AND lane = g.k LIMIT 1)) IS NOT NULL
UNION ALL
SELECT 0, g.n FROM JSON_TABLE($4, '$[*]' COLUMNS (n FOR ORDINALITY, id VARBINARY(255) PATH '$')) AS g
WHERE COALESCE((SELECT seq FROM inbox_stored FORCE INDEX (inbox_stored_id) WHERE consumer = $1 AND message_id = g.id LIMIT 1),
               (SELECT seq FROM inbox_stored FORCE INDEX (inbox_stored_id) WHERE consumer = $2 AND message_id = g.id LIMIT 1)) IS NOT NULL;

-- name: summarize_stored
SELECT 1, lane FROM (SELECT lane FROM inbox_stored FORCE INDEX (inbox_stored_order) WHERE consumer = $1 AND lane > '' ORDER BY lane, seq LIMIT 100) AS keyed
UNION ALL
SELECT 1, lane FROM (SELECT lane FROM inbox_stored FORCE INDEX (inbox_stored_order) WHERE consumer = $2 AND lane > '' ORDER BY lane, seq LIMIT 100) AS keyed
UNION ALL
SELECT 2, message_id FROM (SELECT message_id FROM inbox_stored FORCE INDEX (inbox_stored_id) WHERE consumer = $1 LIMIT 100) AS listed
UNION ALL
SELECT 2, message_id FROM (SELECT message_id FROM inbox_stored FORCE INDEX (inbox_stored_id) WHERE consumer = $2 LIMIT 100) AS listed;

-- name: merge_keys
{whole} SELECT JSON_ARRAYAGG(seq) INTO @inbox_held FROM (({keyed lane < $2}) UNION ALL ({keyed lane > $2})) AS keyed;
UPDATE {seqs @inbox_held} {row inbox_stored} SET o.ordering_key = $2, o.lane = $2 WHERE o.lane IS NOT NULL;
