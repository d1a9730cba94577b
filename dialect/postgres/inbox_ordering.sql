-- Statements of package ordering, which finds the stored messages that block a broker's message, for
-- PostgreSQL.

-- Returns the ID of the first unfinished message with the given ordering key, or no row if there is
-- none. It searches both the retry queue and the main queue of the consumer.
--
-- Arguments: $1 retry queue name, $2 ordering key.
--
-- The key is compared with >= and <= instead of =, which keeps the planner on the ordering key
-- index.
-- name: find_key_head
{head};

-- The body of find_key_head. If the first row in the main queue is scheduled and has never been claimed,
-- that queue blocks no message from a broker.
-- part: head
SELECT message_id FROM (
    SELECT * FROM (SELECT seq, message_id FROM inbox_stored, {by_index}
                   WHERE consumer = $1::text AND ordering_key >= $2::text AND ordering_key <= $2::text AND state IN ('accepted', 'leased')
                   ORDER BY ordering_key, seq LIMIT 1) AS head
    UNION ALL
    SELECT seq, message_id FROM (
        SELECT seq, message_id, attempt, due_at FROM inbox_stored, {by_index}
        WHERE consumer = {owner $1::text} AND ordering_key >= $2::text AND ordering_key <= $2::text AND state IN ('accepted', 'leased')
        ORDER BY ordering_key, seq LIMIT 1) AS head
    WHERE attempt > 0 OR due_at <= now()
) AS heads ORDER BY seq LIMIT 1

-- The rows of the topic $3 in the retry queue $1 whose ordering key meets the condition {1}.
-- part: keyed
SELECT seq FROM inbox_stored, {by_index}
WHERE consumer = $1::text AND {1} AND topic = $3::text AND state IN ('accepted', 'leased')
ORDER BY ordering_key, seq

-- Like find_key_head, but returns '' instead of no row. The second column reports whether the retry queue
-- has rows of the topic that were stored with other ordering settings. If $2 is the topic's key, these are
-- the rows with any other key. Otherwise they are the rows with the topic's key.
--
-- Arguments: $1 retry queue name, $2 ordering key, $3 topic, $4 the topic's ordering key.
-- name: find_topic_head
SELECT coalesce(({head}), ''),
       CASE WHEN $2::text = $4::text
            THEN coalesce(({keyed ordering_key < $4::text} LIMIT 1), ({keyed ordering_key > $4::text} LIMIT 1))
            ELSE ({keyed ordering_key >= $4::text AND ordering_key <= $4::text} LIMIT 1) END IS NOT NULL;

-- Finds the ordering keys that have an unfinished row, and the message IDs that have any row, in either
-- queue of a consumer. Returns (position, 0) for such a key and (0, position) for such an ID. Positions
-- start at 1, and can repeat.
--
-- Arguments: $1 retry queue name, $2 consumer, $3 JSON array of ordering keys, $4 JSON array of IDs.
-- name: find_stored_keys_and_ids
SELECT g.n, 0::bigint
FROM (VALUES ($1::text), ($2::text)) AS q(name), json_array_elements_text($3::text::json) WITH ORDINALITY AS g(key, n),
     LATERAL (SELECT FROM inbox_stored, {by_index}
              WHERE consumer = q.name AND ordering_key BETWEEN g.key AND g.key AND state IN ('accepted', 'leased')
              ORDER BY ordering_key, seq LIMIT 1) AS head
UNION ALL
SELECT 0, g.n
FROM (VALUES ($1::text), ($2::text)) AS q(name), json_array_elements_text($4::text::json) WITH ORDINALITY AS g(id, n),
     LATERAL {stored_by_id s.consumer = q.name AND s.message_id BETWEEN g.id AND g.id};

-- Lists up to 100 ordering keys of unfinished rows and up to 100 message IDs, from each queue of a
-- consumer. Returns (1, key) or (2, ID).
--
-- Arguments: $1 retry queue name, $2 consumer.
-- name: summarize_stored
SELECT 1, ordering_key FROM (VALUES ($1::text), ($2::text)) AS q(name),
     LATERAL (SELECT ordering_key FROM inbox_stored, {by_index} AS a, {by_index} AS b
              WHERE consumer = q.name AND ordering_key IS NOT NULL AND state IN ('accepted', 'leased')
              ORDER BY ordering_key, seq LIMIT 100) AS keyed
UNION ALL
SELECT 2, message_id FROM (VALUES ($1::text), ($2::text)) AS q(name),
     LATERAL (SELECT message_id FROM inbox_stored, {by_index} AS a, {by_index} AS b WHERE consumer = q.name ORDER BY message_id LIMIT 100) AS stored;

-- Gives the topic's ordering key to all rows of the topic in a retry queue that have another key.
--
-- Arguments: $1 retry queue name, $2 the topic's ordering key, $3 topic.
-- name: merge_keys
UPDATE inbox_stored SET ordering_key = $2::text
WHERE seq = ANY (ARRAY({keyed ordering_key < $2::text}) || ARRAY({keyed ordering_key > $2::text}))
  AND (finished_at IS NULL AND ordering_key IS NOT NULL) IS TRUE;
