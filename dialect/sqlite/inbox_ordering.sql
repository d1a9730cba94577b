-- Statements of package ordering, which finds the stored messages that block a broker's message, for
-- SQLite.
-- The contracts are in ../postgres/inbox_ordering.sql.

-- name: find_key_head
{head};

-- part: head
SELECT message_id FROM (
    SELECT * FROM (SELECT seq, message_id FROM inbox_stored
                   WHERE consumer = ?1 AND ordering_key = ?2 AND state IN ('accepted', 'leased') AND ordering_key IS NOT NULL
                   ORDER BY ordering_key, seq LIMIT 1) AS head
    UNION ALL
    SELECT seq, message_id FROM (
        SELECT seq, message_id, attempt, due_at FROM inbox_stored
        WHERE consumer = {owner ?1} AND ordering_key = ?2 AND state IN ('accepted', 'leased') AND ordering_key IS NOT NULL
        ORDER BY ordering_key, seq LIMIT 1) AS head
    WHERE attempt > 0 OR due_at <= {now} OR due_at >= ''
) AS heads ORDER BY seq LIMIT 1

-- part: keyed
SELECT seq FROM inbox_stored
WHERE consumer = ?1 AND {1} AND topic = ?3 AND state IN ('accepted', 'leased') AND ordering_key IS NOT NULL
ORDER BY ordering_key, seq

-- name: find_topic_head
SELECT coalesce(({head}), ''),
       CASE WHEN ?2 = ?4 THEN coalesce(({keyed ordering_key < ?4} LIMIT 1), ({keyed ordering_key > ?4} LIMIT 1))
            ELSE ({keyed ordering_key = ?4} LIMIT 1) END IS NOT NULL;

-- name: find_stored_keys_and_ids
SELECT g.key + 1, 0 FROM (SELECT ?1 AS name UNION ALL SELECT ?2) AS q, json_each(?3) AS g
WHERE (SELECT seq FROM inbox_stored
       WHERE consumer = q.name AND ordering_key = g.value AND state IN ('accepted', 'leased') AND ordering_key IS NOT NULL
       ORDER BY seq LIMIT 1) IS NOT NULL
UNION ALL
SELECT 0, g.key + 1 FROM (SELECT ?1 AS name UNION ALL SELECT ?2) AS q, json_each(?4) AS g
WHERE (SELECT seq FROM inbox_stored WHERE consumer = q.name AND message_id = g.value) IS NOT NULL;

-- name: summarize_stored
SELECT 1, ordering_key FROM (SELECT ordering_key FROM inbox_stored
    WHERE consumer = ?1 AND ordering_key IS NOT NULL AND state IN ('accepted', 'leased') ORDER BY ordering_key, seq LIMIT 100)
UNION ALL
SELECT 1, ordering_key FROM (SELECT ordering_key FROM inbox_stored
    WHERE consumer = ?2 AND ordering_key IS NOT NULL AND state IN ('accepted', 'leased') ORDER BY ordering_key, seq LIMIT 100)
UNION ALL
SELECT 2, message_id FROM (SELECT message_id FROM inbox_stored WHERE consumer = ?1 ORDER BY message_id LIMIT 100)
UNION ALL
SELECT 2, message_id FROM (SELECT message_id FROM inbox_stored WHERE consumer = ?2 ORDER BY message_id LIMIT 100);

-- name: merge_keys
UPDATE inbox_stored AS o SET ordering_key = ?2
WHERE {seq o} IN (SELECT * FROM ({keyed ordering_key < ?2}) UNION ALL SELECT * FROM ({keyed ordering_key > ?2}));
