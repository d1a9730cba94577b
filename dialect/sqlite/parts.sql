-- SQL fragments ("parts") that several statements for SQLite share. A statement includes a part
-- with {NAME} or {NAME TEXT}. TEXT replaces {1} in the part. See Dialect.Queries.
--
-- The statements ignore their lock wait timeout, which must not be NULL, because the busy timeout limits
-- the wait. Where a contract returns the restored lock_timeout or the schemas in search_path, they return
-- an empty string.

-- The current time in microseconds since the Unix epoch.
-- part: now
CAST(unixepoch('subsec') * 1000000 AS INTEGER)

-- The SQL fragments below depend on the queue names and metadata that package internal/storage/rowformat
-- defines. In inbox_stored, the consumer column holds a queue name: the consumer's name for its
-- main queue, or that name plus a fixed suffix for its retry queue.

-- The name of the retry queue of the consumer {1}.
-- part: retry_queue
({1} || ' (waits for its next try)')

-- part: is_retry_queue
substr({1}, -25) = ' (waits for its next try)'

-- part: owner
CASE WHEN {is_retry_queue {1}} THEN substr({1}, 1, length({1}) - 25) ELSE {1} END

-- part: other_queue
CASE WHEN {is_retry_queue {1}} THEN substr({1}, 1, length({1}) - 25) ELSE {retry_queue {1}} END

-- part: any_topic
({1}.topic = '' OR {1}.metadata LIKE '%"watermill-inbox-delivered":"%"accepted_":true_"%' AND NOT ({from_broker {1}}))

-- part: from_broker
{1}.metadata LIKE '%"watermill-inbox-delivered":"%"broker_":true%'

-- part: edited
{1}.metadata LIKE '%"watermill-inbox-delivered":"%"operator_edited_":true%'

-- part: same_message
((m.idempotency_key = {1}.idempotency_key AND m.tenant_id = {1}.tenant_id)
 OR ((m.digest IS NULL OR m.digest = {1}.digest)
     AND (m.idempotency_key <> {1}.idempotency_key) IS NOT TRUE
     AND (m.tenant_id = '' OR {1}.tenant_id = '' OR m.tenant_id = {1}.tenant_id))) IS TRUE

-- part: last_segment
substr({1}, length(rtrim({1}, replace({1}, '/', ''))) + 1)

-- part: after_service
substr({1}.consumer, instr({1}.consumer, '/') + 1)

-- part: not_in_queue
(SELECT 1 FROM inbox_stored AS f WHERE f.consumer = {1} AND f.message_id = h.message_id AND f.state NOT IN ('processed', 'canceled')) IS NULL

-- part: not_stored_formerly
(instr(h.consumer, '/') = 0
 OR {not_in_queue {last_segment h.consumer}} AND {not_in_queue {retry_queue {last_segment h.consumer}}}
    AND ({after_service h} = {last_segment h.consumer}
         OR {not_in_queue {after_service h}} AND {not_in_queue {retry_queue {after_service h}}}))

-- part: only_waited
({1}.last_error IS NULL AND {is_retry_queue {1}.consumer})

-- part: purge_cursor
iif({1} > 0, {1}, -9223372036854775807)

-- Whether a row is in the query old. {1} is its time. Without the range, statistics of an almost
-- empty table would make a scan seem cheapest.
-- part: in_old
rowid IN (SELECT id FROM old) AND {1} BETWEEN (SELECT min(at) FROM old) AND (SELECT max(at) FROM old)

-- Selects a chunk of finished rows o in the state ?5.
-- part: finished_chunk
{selective o.state = ?5} AND o.finished_at >= {purge_cursor ?3} AND o.finished_at < ?1 AND (o.finished_at > {purge_cursor ?3} OR +o.seq >= ?4)
ORDER BY o.finished_at, o.seq LIMIT ?2
