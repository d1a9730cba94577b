-- Statements for delayed retries, for PostgreSQL.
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
--   $1   retry queue name
--   $2   message ID
--   $3   topic
--   $4   payload
--   $5   metadata
--   $6   error text
--   $7   number of failed deliveries
--   $8   tenant
--   $9   idempotency key or NULL
--   $10  ordering key or NULL
--   $11  backoff in microseconds
--   $12  content type or NULL
--   $13  source or NULL
--   $14  occurrence time in microseconds since the Unix epoch, or NULL
--   $15  digest or NULL
--
-- The row usually exists, and an INSERT that conflicts would use up a sequence number.
-- name: upsert_retry
WITH updated AS (
    UPDATE inbox_stored
    SET state = 'accepted', lease_token = NULL, lease_owner = NULL, lease_until = NULL,
        last_error = $6::text, rejections = $7::int, due_at = now() + $11::bigint * interval '1 microsecond'
    WHERE consumer = $1::text AND message_id = $2::text
    RETURNING seq
)
INSERT INTO inbox_stored (consumer, message_id, topic, payload, metadata, last_error, rejections, tenant_id, idempotency_key,
                          ordering_key, due_at, content_type, source, occurred_at, digest)
SELECT $1::text, $2::text, $3::text, $4::bytea, $5::text, $6::text, $7::int, $8::text, $9::text,
       $10::text, now() + $11::bigint * interval '1 microsecond', $12::text, $13::text,
       timestamptz 'epoch' + $14::bigint * interval '1 microsecond', CAST($15 AS bigint)
WHERE NOT EXISTS (SELECT FROM updated)
ON CONFLICT (consumer, message_id) DO UPDATE
SET state = 'accepted', lease_token = NULL, lease_owner = NULL, lease_until = NULL,
    last_error = excluded.last_error, rejections = excluded.rejections, due_at = excluded.due_at;

-- Ends the lease of a stored message whose delivery has failed, and makes the message due after the
-- backoff. Returns its sequence number, or no row if the lease token is no longer current.
--
-- Arguments:
--   $1  sequence number
--   $2  lease token
--   $3  error text
--   $4  number of failed deliveries
--   $5  backoff in microseconds
-- name: back_off_claimed
UPDATE inbox_stored
SET state = 'accepted', lease_token = NULL, lease_owner = NULL, lease_until = NULL, last_error = $3::text, rejections = $4::int,
    due_at = now() + $5::bigint * interval '1 microsecond'
WHERE seq = $1::bigint AND lease_token = $2::text AND state = 'leased'
RETURNING seq;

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

-- Removes a message's ordering key if it is the key of a paused backlog.
--
-- Arguments: $1 retry queue name, $2 message ID, $3 prefix of such keys.
-- name: leave_backlog
UPDATE inbox_stored SET ordering_key = NULL
WHERE consumer = $1::text AND message_id = $2::text AND left(ordering_key, length($3::text)) = $3::text;

-- Stores a message in a retry queue, behind the unfinished messages of its ordering key. It changes
-- nothing if the queue already has the message ID.
--
-- Arguments:
--   $1  retry queue name
--   $2  message ID
--   $3  topic
--   $4  payload
--   $5  metadata
--   $6  tenant
--   $7  idempotency key or NULL
--   $8  ordering key
--   $9  digest or NULL
-- name: insert_blocked
INSERT INTO inbox_stored (consumer, message_id, topic, payload, metadata, tenant_id, idempotency_key, ordering_key, digest)
VALUES ($1::text, $2::text, $3::text, $4::bytea, $5::text, $6::text, $7::text, $8::text, CAST($9 AS bigint))
ON CONFLICT (consumer, message_id) DO NOTHING;

-- Deletes messages from a retry queue after their delivery was acked. A row whose lease token is no
-- longer current is kept.
--
-- Arguments: $1 JSON array of {seq, lease_token}.
-- name: delete_leased_retries
WITH g AS MATERIALIZED (
    SELECT * FROM json_to_recordset($1::text::json) AS l(seq bigint, lease_token text)
)
DELETE FROM inbox_stored AS o USING g
WHERE o.seq = ANY (ARRAY(SELECT seq FROM g)) AND o.seq = g.seq AND o.lease_token = g.lease_token AND o.state = 'leased';

-- Deletes a message's row from one queue of inbox_stored, regardless of the row's state.
--
-- Arguments: $1 queue name, $2 message ID.
-- name: delete_stored_row_by_id
DELETE FROM inbox_stored WHERE consumer = $1 AND message_id = $2;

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
--   $1  suffix of retry queue names
--   $2  consumer, or '' for any
--   $3  topic, or '' for any
--   $4  substring of the last error, or '' for any
--   $5  minimum time since the last failure, in microseconds, or 0 for any
--   $6  sequence number after which the page starts
--   $7  maximum number of rows to return
--   $8  whether to return payloads
--   $9  tenant, or '' for any
-- name: list_retrying
{waiting_page SELECT d.seq FROM (SELECT unnest(ARRAY[$2::text, $2::text || $1::text]) AS consumer WHERE $2::text <> ''
                                 UNION ALL
                                 SELECT consumer FROM {consumers_by state FROM inbox_stored AS o WHERE {failed o}} AS k WHERE $2::text = '') AS k
    CROSS JOIN unnest(ARRAY['accepted', 'leased']) AS wanted(state) CROSS JOIN LATERAL (
        SELECT o.seq FROM inbox_stored AS o
        WHERE o.consumer = k.consumer AND {failed o} AND (o.state, o.seq) > (wanted.state, $6::bigint) AND o.state <= wanted.state AND {waiting_fits}
        ORDER BY o.state, o.seq LIMIT $7::int) AS d};

-- The first rows of those that the query {1} selects.
-- part: waiting_page
SELECT o.seq, {owner o.consumer}, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       CASE WHEN $8::boolean THEN o.payload END, o.metadata, o.content_type, o.source,
       (extract(epoch FROM least(greatest(o.due_at, '0001-01-01'), '9999-12-31')) * 1000000)::bigint, o.rejections, coalesce(o.last_error, ''),
       (extract(epoch FROM {last_failed}) * 1000000)::bigint
FROM inbox_stored AS o WHERE o.seq = ANY (ARRAY(SELECT seq FROM ({1}) AS found ORDER BY seq LIMIT $7::int))
ORDER BY o.seq

-- part: last_failed
(SELECT f.last_failed_at FROM inbox_failures AS f WHERE f.consumer = {owner o.consumer} AND f.message_id = o.message_id)

-- part: waiting_fits
(($2::text = '' OR {owner o.consumer} = $2::text) AND ($9::text = '' OR o.tenant_id = $9::text)
  AND ($3::text = '' OR o.topic = $3::text) AND ($4::text = '' OR strpos(o.last_error, $4::text) > 0)
  AND ($5::bigint = 0 OR {last_failed} <= now() - $5::bigint * interval '1 microsecond')
  AND NOT EXISTS (SELECT FROM inbox_messages AS m WHERE m.consumer = {owner o.consumer} AND m.message_id = o.message_id
                    AND (m.state = 'p' OR m.state = 'a' AND {is_retry_queue o.consumer})
                    AND (NOT {is_retry_queue o.consumer} OR {same_message o}) OFFSET 0)) IS TRUE

-- Makes retrying messages due immediately and returns the queue name of each. Messages that are
-- running or already due are not changed.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: retry_now
UPDATE inbox_stored SET due_at = now()
WHERE seq = ANY (ARRAY(SELECT r::text::bigint FROM json_array_elements($1::text::json) AS r))
  AND (state = 'accepted' AND last_error IS NOT NULL AND due_at > now()) IS TRUE
RETURNING consumer;
