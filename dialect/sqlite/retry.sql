-- Statements for delayed retries, for SQLite.
-- The contracts are in ../postgres/retry.sql.

-- The row usually exists. Passing its sequence number keeps the INSERT from using up a new one.
-- name: upsert_retry
INSERT INTO inbox_stored (seq, consumer, message_id, topic, payload, metadata, last_error, rejections, tenant_id, idempotency_key,
                          ordering_key, due_at, content_type, source, occurred_at, digest)
VALUES ((SELECT seq FROM inbox_stored WHERE consumer = ?1 AND message_id = ?2),
        ?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, CAST(unixepoch('subsec') * 1000000 AS INTEGER) + ?11, ?12, ?13, ?14, ?15)
ON CONFLICT (consumer, message_id) DO UPDATE
SET state = 'accepted', lease_token = NULL, lease_owner = NULL, lease_until = NULL,
    last_error = excluded.last_error, rejections = excluded.rejections, due_at = excluded.due_at;

-- name: back_off_claimed
UPDATE inbox_stored
SET state = 'accepted', lease_token = NULL, lease_owner = NULL, lease_until = NULL, last_error = ?3, rejections = ?4,
    due_at = CAST(unixepoch('subsec') * 1000000 AS INTEGER) + ?5
WHERE seq = ?1 AND lease_token = ?2 AND state = 'leased'
RETURNING seq;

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

-- name: leave_backlog
UPDATE inbox_stored SET ordering_key = NULL
WHERE consumer = ?1 AND message_id = ?2 AND substr(ordering_key, 1, length(?3)) = ?3;

-- name: insert_blocked
INSERT INTO inbox_stored (consumer, message_id, topic, payload, metadata, tenant_id, idempotency_key, ordering_key, due_at, digest)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, CAST(unixepoch('subsec') * 1000000 AS INTEGER), ?9)
ON CONFLICT (consumer, message_id) DO NOTHING;

-- name: delete_leased_retries
DELETE FROM inbox_stored AS o
WHERE {seq o} IN (SELECT g.value ->> 'seq' FROM json_each(?1) AS g) AND state = 'leased'
  AND (+seq, lease_token) IN (SELECT g.value ->> 'seq', g.value ->> 'lease_token' FROM json_each(?1) AS g);

-- name: delete_stored_row_by_id
DELETE FROM inbox_stored WHERE consumer = ?1 AND message_id = ?2;

-- It merges one page of each queue and state.
-- name: list_retrying
WITH RECURSIVE {queues}, states(state) AS (VALUES ('accepted'), ('leased')), page(seq) AS MATERIALIZED (
    SELECT p.value FROM queues AS q CROSS JOIN states AS s CROSS JOIN json_each((SELECT json_group_array(seq) FROM (
        SELECT o.seq FROM {owned} AS o WHERE {selective o.consumer = q.name} AND o.state = s.state AND {failed o} AND {waiting_page}))) AS p
    WHERE ?2 IN ('', {owner q.name}) ORDER BY 1 LIMIT ?7
)
SELECT {waiting_columns}
FROM page CROSS JOIN {owned} AS o WHERE {seq o} = page.seq ORDER BY o.seq;

-- The rows of inbox_stored, with the consumer that owns each.
-- part: owned
(SELECT *, CASE WHEN substr(consumer, -length(?1)) = ?1 THEN substr(consumer, 1, length(consumer) - length(?1)) ELSE consumer END AS own FROM inbox_stored)

-- part: last_failed
(SELECT f.last_failed_at FROM inbox_failures AS f WHERE f.consumer = o.own AND f.message_id = o.message_id)

-- part: waiting_columns
o.seq, o.own, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       CASE WHEN ?8 THEN o.payload END, o.metadata, o.content_type, o.source, o.due_at, o.rejections, coalesce(o.last_error, ''), {last_failed}

-- part: waiting_page
o.seq > ?6 AND (?3 = '' OR o.topic = ?3) AND (?4 = '' OR instr(o.last_error, ?4) > 0) AND (?5 = 0 OR {last_failed} <= {now} - ?5)
  AND (?9 = '' OR o.tenant_id = ?9)
  AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = o.own AND m.message_id = o.message_id
                    AND (m.state = 'p' OR m.state = 'a' AND o.own <> o.consumer) AND (o.own = o.consumer OR {same_message o}))
ORDER BY o.seq LIMIT ?7

-- name: retry_now
UPDATE inbox_stored AS o SET due_at = CAST(unixepoch('subsec') * 1000000 AS INTEGER)
WHERE {listed ?1} AND state = 'accepted' AND last_error IS NOT NULL AND due_at > CAST(unixepoch('subsec') * 1000000 AS INTEGER)
RETURNING consumer;
