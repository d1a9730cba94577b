-- Statements for delayed retries, for SQLite.
--
-- A failed message from a broker is stored in its consumer's retry queue: the rows of inbox_stored
-- whose consumer column is the consumer's name plus a fixed suffix. Storing it there creates no
-- deduplication record in inbox_messages. A redelivery from the broker is therefore handled
-- immediately, and if it succeeds, the stored copy is later skipped as a duplicate.
--
-- A message that was stored by Accept stays under the consumer's own name (the main queue) when it
-- fails.

-- Stores a failed message in a retry queue, due after the backoff. If the queue already has the
-- message ID, that row keeps its content and sequence number and gets the new error, failure count
-- and due time. Any lease on that row is revoked, so that the lease holder cannot delete it.
--
-- Arguments:
--   ?1   retry queue name
--   ?2   message ID
--   ?3   topic
--   ?4   payload
--   ?5   metadata
--   ?6   error text
--   ?7   number of failed deliveries
--   ?8   tenant
--   ?9   idempotency key or NULL
--   ?10  ordering key or NULL
--   ?11  backoff in microseconds
--   ?12  content type or NULL
--   ?13  source or NULL
--   ?14  occurrence time in microseconds since the Unix epoch, or NULL
--   ?15  digest or NULL
--
-- The row usually exists. Passing its sequence number keeps the INSERT from using up a new one.
-- name: upsert_retry
INSERT INTO inbox_stored (seq, consumer, message_id, topic, payload, metadata, last_error, rejections, tenant_id, idempotency_key,
                          ordering_key, due_at, content_type, source, occurred_at, digest)
VALUES ((SELECT seq FROM inbox_stored WHERE consumer = ?1 AND message_id = ?2),
        ?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, CAST(unixepoch('subsec') * 1000000 AS INTEGER) + ?11, ?12, ?13, ?14, ?15)
ON CONFLICT (consumer, message_id) DO UPDATE
SET state = 'accepted', lease_token = NULL, lease_owner = NULL, lease_until = NULL,
    last_error = excluded.last_error, rejections = excluded.rejections, due_at = excluded.due_at;

-- Ends the lease of a stored message whose delivery has failed, and makes the message due after the
-- backoff. Returns its sequence number, or no row if the lease token is no longer current.
--
-- Arguments:
--   ?1  sequence number
--   ?2  lease token
--   ?3  error text
--   ?4  number of failed deliveries
--   ?5  backoff in microseconds
-- name: back_off_claimed
UPDATE inbox_stored
SET state = 'accepted', lease_token = NULL, lease_owner = NULL, lease_until = NULL, last_error = ?3, rejections = ?4,
    due_at = CAST(unixepoch('subsec') * 1000000 AS INTEGER) + ?5
WHERE seq = ?1 AND lease_token = ?2 AND state = 'leased'
RETURNING seq;

-- Returns the ID of the first unfinished message with the given ordering key, or no row if there is
-- none. It searches both the retry queue and the main queue of the consumer.
--
-- Arguments: ?1 retry queue name, ?2 ordering key.
-- name: find_key_head
{head};

-- The body of postponed. If the first row in the main queue is scheduled and has never been claimed,
-- that queue blocks no message from a broker.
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

-- The rows of the topic ?3 in the retry queue ?1 whose ordering key meets the condition {1}.
-- part: keyed
SELECT seq FROM inbox_stored
WHERE consumer = ?1 AND {1} AND topic = ?3 AND state IN ('accepted', 'leased') AND ordering_key IS NOT NULL
ORDER BY ordering_key, seq

-- Like postponed, but returns '' instead of no row. The second column reports whether the retry queue
-- has rows of the topic that were stored with other ordering settings. If ?2 is the topic's key, these
-- are the rows with any other key. Otherwise they are the rows with the topic's key.
--
-- Arguments: ?1 retry queue name, ?2 ordering key, ?3 topic, ?4 the topic's ordering key.
-- name: find_topic_head
SELECT coalesce(({head}), ''),
       CASE WHEN ?2 = ?4 THEN coalesce(({keyed ordering_key < ?4} LIMIT 1), ({keyed ordering_key > ?4} LIMIT 1))
            ELSE ({keyed ordering_key = ?4} LIMIT 1) END IS NOT NULL;

-- Finds the ordering keys that have an unfinished row, and the message IDs that have any row, in either
-- queue of a consumer. Returns (position, 0) for such a key and (0, position) for such an ID. Positions
-- start at 1, and can repeat.
--
-- Arguments: ?1 retry queue name, ?2 consumer, ?3 JSON array of ordering keys, ?4 JSON array of IDs.
-- name: find_stored_keys_and_ids
SELECT g.key + 1, 0 FROM (SELECT ?1 AS name UNION ALL SELECT ?2) AS q, json_each(?3) AS g
WHERE (SELECT seq FROM inbox_stored
       WHERE consumer = q.name AND ordering_key = g.value AND state IN ('accepted', 'leased') AND ordering_key IS NOT NULL
       ORDER BY seq LIMIT 1) IS NOT NULL
UNION ALL
SELECT 0, g.key + 1 FROM (SELECT ?1 AS name UNION ALL SELECT ?2) AS q, json_each(?4) AS g
WHERE (SELECT seq FROM inbox_stored WHERE consumer = q.name AND message_id = g.value) IS NOT NULL;

-- Lists up to 100 ordering keys of unfinished rows and up to 100 message IDs, from each queue of a
-- consumer. Returns (1, key) or (2, ID).
--
-- Arguments: ?1 retry queue name, ?2 consumer.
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

-- Gives the topic's ordering key to all rows of the topic in a retry queue that have another key.
--
-- Arguments: ?1 retry queue name, ?2 the topic's ordering key, ?3 topic.
-- name: merge_keys
UPDATE inbox_stored AS o SET ordering_key = ?2
WHERE {seq o} IN (SELECT * FROM ({keyed ordering_key < ?2}) UNION ALL SELECT * FROM ({keyed ordering_key > ?2}));

-- Removes a message's ordering key if it is the key of a paused backlog.
--
-- Arguments: ?1 retry queue name, ?2 message ID, ?3 prefix of such keys.
-- name: leave_backlog
UPDATE inbox_stored SET ordering_key = NULL
WHERE consumer = ?1 AND message_id = ?2 AND substr(ordering_key, 1, length(?3)) = ?3;

-- Stores a message in a retry queue, behind the unfinished messages of its ordering key. It changes
-- nothing if the queue already has the message ID.
--
-- Arguments:
--   ?1  retry queue name
--   ?2  message ID
--   ?3  topic
--   ?4  payload
--   ?5  metadata
--   ?6  tenant
--   ?7  idempotency key or NULL
--   ?8  ordering key
--   ?9  digest or NULL
-- name: insert_blocked
INSERT INTO inbox_stored (consumer, message_id, topic, payload, metadata, tenant_id, idempotency_key, ordering_key, due_at, digest)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, CAST(unixepoch('subsec') * 1000000 AS INTEGER), ?9)
ON CONFLICT (consumer, message_id) DO NOTHING;

-- Deletes messages from a retry queue after their delivery was acked. A row whose lease token is no
-- longer current is kept.
--
-- Arguments: ?1 JSON array of {seq, lease_token}.
-- name: delete_leased_retries
DELETE FROM inbox_stored AS o
WHERE {seq o} IN (SELECT g.value ->> 'seq' FROM json_each(?1) AS g) AND state = 'leased'
  AND (+seq, lease_token) IN (SELECT g.value ->> 'seq', g.value ->> 'lease_token' FROM json_each(?1) AS g);

-- Deletes a message's row from one queue of inbox_stored, regardless of the row's state.
--
-- Arguments: ?1 queue name, ?2 message ID.
-- name: delete_stored_row_by_id
DELETE FROM inbox_stored WHERE consumer = ?1 AND message_id = ?2;

-- Returns one page of unfinished messages in sequence order: the messages in retry queues, and the
-- messages stored by Accept that have failed. A message in a retry queue may not have failed
-- itself, but be blocked by an earlier message with its ordering key. A row is omitted if another
-- delivery of its message has since been processed or accepted.
--
-- Columns: sequence number, consumer, topic, message ID, tenant, idempotency key, ordering key,
-- payload, metadata, content type, source, due time, number of failed deliveries, last error and
-- time of the last failure. Times are microseconds since the Unix epoch.
--
-- Arguments:
--   ?1  suffix of retry queue names
--   ?2  consumer, or '' for any
--   ?3  topic, or '' for any
--   ?4  substring of the last error, or '' for any
--   ?5  minimum time since the last failure, in microseconds, or 0 for any
--   ?6  sequence number after which the page starts
--   ?7  maximum number of rows to return
--   ?8  whether to return payloads
--   ?9  tenant, or '' for any
--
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

-- Makes retrying messages due immediately and returns the queue name of each. Messages that are
-- running or already due are not changed.
--
-- Arguments: ?1 JSON array of sequence numbers.
-- name: retry_now
UPDATE inbox_stored AS o SET due_at = CAST(unixepoch('subsec') * 1000000 AS INTEGER)
WHERE {listed ?1} AND state = 'accepted' AND last_error IS NOT NULL AND due_at > CAST(unixepoch('subsec') * 1000000 AS INTEGER)
RETURNING consumer;
