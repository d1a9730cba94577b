-- Statements for delayed retries, for MySQL and MariaDB.
--
-- A failed message from a broker is stored in its consumer's retry queue: the rows of inbox_stored
-- whose consumer column is the consumer's name plus a fixed suffix. Storing it there creates no
-- deduplication record in inbox_messages. A redelivery from the broker is therefore handled
-- immediately, and if it succeeds, the stored copy is later skipped as a duplicate.
--
-- A message that was stored by Accept stays under the consumer's own name (the main queue) when it
-- fails.

-- The table that this file's statements work on. Shared SQL fragments in parts.sql refer to it as
-- {table}.
-- part: table
inbox_stored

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
-- name: upsert_retry
{alone};
UPDATE inbox_stored AS o FORCE INDEX (inbox_stored_id)
SET o.state = 'accepted', {unleased}, o.last_error = $6, o.rejections = $7, o.due_at = {now} + $11
WHERE o.consumer = $1 AND o.message_id = $2;
{number};
INSERT INTO inbox_stored (seq, consumer, message_id, topic, payload, metadata, last_error, rejections, tenant_id, idempotency_key,
                          ordering_key, lane, due_at, content_type, source, occurred_at, digest)
SELECT {first}, $1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $10, {now} + $11, $12, $13, $14, $15 {unless_kept};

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
SELECT seq FROM inbox_stored WHERE seq = $1 AND lease_token = $2 AND state = 'leased' FOR UPDATE;
UPDATE inbox_stored AS o FORCE INDEX (PRIMARY)
SET o.state = 'accepted', {unleased}, o.last_error = $3, o.rejections = $4, o.due_at = {now} + $5
WHERE o.seq = $1 AND o.lease_token = $2 AND o.state = 'leased';

-- Returns the ID of the first unfinished message with the given ordering key, or no row if there is
-- none. It searches both the retry queue and the main queue of the consumer.
--
-- Arguments: $1 retry queue name, $2 ordering key.
-- name: find_key_head
{head};

-- The body of postponed. If the first row in the main queue is scheduled and has never been claimed,
-- that queue blocks no message from a broker.
-- part: head
SELECT message_id FROM (
    (SELECT seq, message_id FROM inbox_stored FORCE INDEX (inbox_stored_order) WHERE consumer = $1 AND lane = $2 ORDER BY seq LIMIT 1)
    UNION ALL
    (SELECT seq, message_id FROM (
         SELECT seq, message_id, attempt, due_at FROM inbox_stored FORCE INDEX (inbox_stored_order)
         WHERE consumer = {owner $1} AND lane = $2 ORDER BY seq LIMIT 1) AS head
     WHERE attempt > 0 OR due_at <= {now})
) AS heads ORDER BY seq LIMIT 1

-- The rows of the topic $3 in the retry queue $1 whose ordering key meets the condition {1}.
-- part: keyed
SELECT seq FROM inbox_stored FORCE INDEX (inbox_stored_order) WHERE consumer = $1 AND {1} AND topic = $3

-- Like postponed, but returns '' instead of no row. The second column reports whether the retry queue
-- has rows of the topic that were stored with other ordering settings. If $2 is the topic's key, these
-- are the rows with any other key. Otherwise they are the rows with the topic's key.
--
-- Arguments: $1 retry queue name, $2 ordering key, $3 topic, $4 the topic's ordering key.
-- name: find_topic_head
SELECT COALESCE(({head}), ''),
       CASE WHEN CAST($2 AS BINARY) = CAST($4 AS BINARY) THEN COALESCE(({keyed lane < $4} LIMIT 1), ({keyed lane > $4} LIMIT 1))
            ELSE ({keyed lane = $4} LIMIT 1) END IS NOT NULL;

-- Finds the ordering keys that have an unfinished row, and the message IDs that have any row, in either
-- queue of a consumer. Returns (position, 0) for such a key and (0, position) for such an ID. Positions
-- start at 1, and can repeat.
--
-- Arguments: $1 retry queue name, $2 consumer, $3 JSON array of ordering keys, $4 JSON array of IDs.
-- name: find_stored_keys_and_ids
SELECT g.n, 0 FROM JSON_TABLE($3, '$[*]' COLUMNS (n FOR ORDINALITY, k VARBINARY(255) PATH '$')) AS g
WHERE COALESCE((SELECT seq FROM inbox_stored FORCE INDEX (inbox_stored_order) WHERE consumer = $1 AND lane = g.k LIMIT 1),
               (SELECT seq FROM inbox_stored FORCE INDEX (inbox_stored_order) WHERE consumer = $2 AND lane = g.k LIMIT 1)) IS NOT NULL
UNION ALL
SELECT 0, g.n FROM JSON_TABLE($4, '$[*]' COLUMNS (n FOR ORDINALITY, id VARBINARY(255) PATH '$')) AS g
WHERE COALESCE((SELECT seq FROM inbox_stored FORCE INDEX (inbox_stored_id) WHERE consumer = $1 AND message_id = g.id LIMIT 1),
               (SELECT seq FROM inbox_stored FORCE INDEX (inbox_stored_id) WHERE consumer = $2 AND message_id = g.id LIMIT 1)) IS NOT NULL;

-- Lists up to 100 ordering keys of unfinished rows and up to 100 message IDs, from each queue of a
-- consumer. Returns (1, key) or (2, ID).
--
-- Arguments: $1 retry queue name, $2 consumer.
-- name: summarize_stored
SELECT 1, lane FROM (SELECT lane FROM inbox_stored FORCE INDEX (inbox_stored_order) WHERE consumer = $1 AND lane > '' ORDER BY lane, seq LIMIT 100) AS keyed
UNION ALL
SELECT 1, lane FROM (SELECT lane FROM inbox_stored FORCE INDEX (inbox_stored_order) WHERE consumer = $2 AND lane > '' ORDER BY lane, seq LIMIT 100) AS keyed
UNION ALL
SELECT 2, message_id FROM (SELECT message_id FROM inbox_stored FORCE INDEX (inbox_stored_id) WHERE consumer = $1 LIMIT 100) AS listed
UNION ALL
SELECT 2, message_id FROM (SELECT message_id FROM inbox_stored FORCE INDEX (inbox_stored_id) WHERE consumer = $2 LIMIT 100) AS listed;

-- Gives the topic's ordering key to all rows of the topic in a retry queue that have another key.
--
-- Arguments: $1 retry queue name, $2 the topic's ordering key, $3 topic.
-- name: merge_keys
{whole} SELECT JSON_ARRAYAGG(seq) INTO @inbox_held FROM (({keyed lane < $2}) UNION ALL ({keyed lane > $2})) AS keyed;
UPDATE {seqs @inbox_held} {row inbox_stored} SET o.ordering_key = $2, o.lane = $2 WHERE o.lane IS NOT NULL;

-- Removes a message's ordering key if it is the key of a paused backlog.
--
-- Arguments: $1 retry queue name, $2 message ID, $3 prefix of such keys.
-- name: leave_backlog
SELECT MAX(seq) INTO @inbox_held FROM inbox_stored FORCE INDEX (inbox_stored_id) WHERE consumer = $1 AND message_id = $2;
UPDATE inbox_stored SET ordering_key = NULL, lane = NULL WHERE seq = @inbox_held AND LEFT(lane, LENGTH($3)) = $3;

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
{alone};
{number};
INSERT INTO inbox_stored (seq, consumer, message_id, topic, payload, metadata, tenant_id, idempotency_key, ordering_key, lane, digest)
SELECT {first}, $1, $2, $3, $4, $5, $6, $7, $8, $8, $9 {unless_kept};

-- Deletes messages from a retry queue after their delivery was acked. A row whose lease token is no
-- longer current is kept.
--
-- Arguments: $1 JSON array of {seq, lease_token}.
-- name: delete_leased_retries
DELETE o FROM {leases} {row inbox_stored} WHERE o.lease_token = g.lease_token AND o.state = 'leased';

-- Deletes a message's row from one queue of inbox_stored, regardless of the row's state.
--
-- Arguments: $1 queue name, $2 message ID.
-- name: delete_stored_row_by_id
SELECT JSON_ARRAYAGG(seq) INTO @inbox_gone FROM inbox_stored FORCE INDEX (inbox_stored_id) WHERE consumer = $1 AND message_id = $2;
DELETE o FROM {seqs @inbox_gone} {row inbox_stored} WHERE o.consumer = $1 AND o.message_id = $2;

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
--
-- It merges one page of each queue and state. k.stop is the first row after that page, or NULL.
--   - If the $7 rows after $6 all match, they are the result, and no queue is searched.
--   - A main queue with at most 1,000 failed rows (k.few) is read from the index of those rows, which
--     is not in sequence order. In any other main queue, a page passes over the rows that have not
--     failed.
-- name: list_retrying
{whole} WITH near AS (
    SELECT o.seq FROM (SELECT seq FROM inbox_stored FORCE INDEX (PRIMARY) WHERE seq > $6 ORDER BY seq LIMIT $7) AS g {row inbox_stored}
    WHERE o.state IN ('accepted', 'leased') AND (LENGTH($2) = 0 OR {owner o.consumer} = $2) AND {retrying}
), wanted AS (
    SELECT DISTINCT k.*, $6 AS after_seq, IF({is_retry_queue k.consumer}, false, (SELECT 1 FROM {failed} LIMIT 1000, 1) IS NULL) AS few
    FROM (SELECT k.consumer, s.state FROM {queues} JOIN (SELECT 'accepted' AS state UNION ALL SELECT 'leased') AS s
          WHERE (LENGTH($2) = 0 OR {owner k.consumer} = $2) AND (SELECT COUNT(*) FROM near) < $7) AS k
)
{select_deep} o.seq, {owner o.consumer}, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       CASE WHEN $8 THEN o.payload END, o.metadata, o.content_type, o.source, o.due_at, o.rejections, COALESCE(o.last_error, ''), {last_failure}
FROM (SELECT seq FROM near
      UNION
      SELECT o.seq FROM wanted AS k STRAIGHT_JOIN {failed} AND o.seq > k.after_seq AND {retrying} WHERE k.few
      UNION
      SELECT o.seq FROM (SELECT DISTINCT k.*, (SELECT o.seq FROM {after_cursor} AND {retrying} LIMIT $7, 1) AS stop
                         FROM wanted AS k WHERE NOT k.few) AS k
      STRAIGHT_JOIN {after_cursor} AND o.seq < COALESCE(k.stop, 9223372036854775807) AND {retrying}
      ORDER BY seq LIMIT $7) AS g
{row inbox_stored}
ORDER BY o.seq;

-- A FROM clause for the failed rows o of the queue k.consumer that are in the state k.state.
-- part: failed
{in_state inbox_stored_failed} AND o.last_error >= a.nothing

-- The time of the last failure of the row o, or NULL.
-- part: last_failure
(SELECT f.last_failed_at FROM inbox_failures AS f FORCE INDEX (PRIMARY) WHERE f.consumer = {owner o.consumer} AND f.message_id = o.message_id)

-- Whether list_retrying returns the unfinished row o, if it selects the row's consumer.
-- part: retrying
(LENGTH(o.last_error) >= 0 OR {is_retry_queue o.consumer}) AND (LENGTH($9) = 0 OR o.tenant_id = $9)
    AND (LENGTH($3) = 0 OR o.topic = $3) AND (LENGTH($4) = 0 OR LOCATE($4, o.last_error) > 0) AND ($5 = 0 OR {last_failure} <= {now} - $5)
    AND (SELECT IF({is_retry_queue o.consumer}, m.state IN ('p', 'a') AND {same_message o}, m.state = 'p')
         FROM inbox_messages AS m WHERE (m.consumer, m.message_id) = ({owner o.consumer}, o.message_id)) IS NOT TRUE

-- Whether the row o is a retrying message that is not yet due.
-- part: early
o.state = 'accepted' AND o.last_error IS NOT NULL AND o.due_at > {now}

-- Makes retrying messages due immediately and returns the queue name of each. Messages that are
-- running or already due are not changed.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: retry_now
SELECT o.consumer FROM {seqs $1} {row inbox_stored} WHERE {early} {lock o};
UPDATE {seqs $1} {row inbox_stored} SET o.due_at = {now} WHERE {early};
