-- Statements that look up a message by ID or idempotency key, for SQLite. Times are microseconds
-- since the Unix epoch.
--
-- No index starts with the message ID. The statements therefore skip from one consumer or topic to
-- the next in an index that starts with that column, and look up the message for each.

-- Returns every inbox record of a message ID, across all consumers. The first column is the kind of
-- record: 'taken' for inbox_messages, 'stored' for inbox_stored, or 'failed' for inbox_failures.
--
-- Columns: kind, consumer or queue name, state, sequence number, topic, tenant, idempotency key,
-- number of failed deliveries, last error, record time, finish time, lease expiry, current time,
-- whether the row is erased, whether it is stripped, and its digest or 0.
-- The record time is recorded_at for 'taken', due_at for 'stored' and last_failed_at for 'failed'.
--
-- Arguments: ?1 message ID.
-- name: find_message
WITH RECURSIVE taking(consumer) AS (
    SELECT min(consumer) FROM inbox_messages
    UNION ALL
    SELECT (SELECT min(m.consumer) FROM inbox_messages AS m WHERE m.consumer > k.consumer) FROM taking AS k WHERE k.consumer IS NOT NULL
), storing(consumer) AS (
    SELECT min(consumer) FROM inbox_stored
    UNION ALL
    SELECT (SELECT min(o.consumer) FROM inbox_stored AS o WHERE o.consumer > k.consumer) FROM storing AS k WHERE k.consumer IS NOT NULL
), failing(consumer) AS (
    SELECT min(consumer) FROM inbox_failures
    UNION ALL
    SELECT (SELECT min(f.consumer) FROM inbox_failures AS f WHERE f.consumer > k.consumer) FROM failing AS k WHERE k.consumer IS NOT NULL
)
SELECT 'taken', m.consumer, m.state, 0, '', m.tenant_id, coalesce(m.idempotency_key, ''), 0, '',
       m.recorded_at, NULL, m.lease_until,
       CAST(unixepoch('subsec') * 1000000 AS INTEGER), false, false, coalesce(m.digest, 0)
FROM taking AS k CROSS JOIN inbox_messages AS m ON m.consumer = k.consumer AND {selective m.message_id = ?1}
UNION ALL
SELECT 'stored', o.consumer, o.state, o.seq, o.topic, o.tenant_id, coalesce(o.idempotency_key, ''), o.rejections, coalesce(o.last_error, ''),
       o.due_at,
       o.finished_at, o.lease_until,
       CAST(unixepoch('subsec') * 1000000 AS INTEGER), o.erased_at IS NOT NULL, o.stripped, coalesce(o.digest, 0)
FROM storing AS k CROSS JOIN inbox_stored AS o ON o.consumer = k.consumer AND {selective o.message_id = ?1}
UNION ALL
SELECT 'failed', f.consumer, '', 0, f.topic, '', '', f.attempts, f.last_error,
       f.last_failed_at, NULL, NULL, CAST(unixepoch('subsec') * 1000000 AS INTEGER), false, false, 0
FROM failing AS k CROSS JOIN inbox_failures AS f ON f.consumer = k.consumer AND {selective f.message_id = ?1}
ORDER BY 2, 4;

-- Returns the names of the queues that have a row with a "reused-" ID.
-- name: list_reused_queues
WITH RECURSIVE {queues}
SELECT q.name FROM queues AS q WHERE EXISTS (SELECT 1 FROM inbox_stored WHERE {selective consumer = q.name} AND {is_reused});

-- part: is_reused
message_id >= 'reused-0' AND message_id < 'reused-W'

-- Returns the "reused-" rows of one message in a queue. Columns: the row's ID, idempotency key and
-- payload. The first query reads the message's range of IDs, and returns only the ID. The second
-- returns candidates among the rows in row format 3, which have no such range.
--
-- Arguments:
--   ?1  queue name
--   ?2  lowest ID of the message's range
--   ?3  ID after that range
--   ?4  maximum number of rows to return from that range
--   ?5  text that a candidate's metadata contains
--   ?6  number of rows to examine for candidates
-- name: find_reused
SELECT message_id, '', NULL FROM (
    SELECT message_id FROM inbox_stored WHERE {selective consumer = ?1} AND message_id >= ?2 AND message_id < ?3 ORDER BY message_id LIMIT ?4)
UNION ALL
SELECT message_id, coalesce(idempotency_key, ''), payload FROM (
    SELECT message_id, idempotency_key,
           CASE WHEN (message_id < ?2 OR message_id >= ?3) AND instr(CAST(metadata AS TEXT), ?5) > 0 THEN payload END AS payload
    FROM inbox_stored WHERE {selective consumer = ?1} AND {is_reused} ORDER BY message_id LIMIT ?6)
WHERE payload IS NOT NULL;

-- Returns the consumer and message ID of each inbox row that has the given tenant and idempotency
-- key.
--
-- Arguments: ?1 tenant, ?2 idempotency key.
-- name: find_inbox_rows_by_key
WITH RECURSIVE taking(consumer) AS (
    SELECT min(consumer) FROM inbox_messages
    UNION ALL
    SELECT (SELECT min(m.consumer) FROM inbox_messages AS m WHERE m.consumer > k.consumer) FROM taking AS k WHERE k.consumer IS NOT NULL
)
SELECT m.consumer, m.message_id
FROM taking AS k CROSS JOIN inbox_messages AS m ON m.consumer = k.consumer AND m.tenant_id = ?1 AND {selective m.idempotency_key = ?2}
ORDER BY 1;

-- Finds messages with the given tenant and idempotency key that are dead or in a retry queue.
-- Returns the queue name and message ID of up to 100 of them.
--
-- Arguments:
--   ?1  tenant
--   ?2  idempotency key
--   ?3  number of rows to examine
--   ?4  suffix of retry queue names
-- name: find_stored_rows_by_key
SELECT o.consumer, o.message_id FROM inbox_stored AS o
WHERE {by_index o} AND {failed o} AND {other_id o} IN (0, 1) AND o.idempotency_key = ?2 AND o.tenant_id = ?1 AND ?3 > 0
  AND (o.state = 'dead' OR substr(o.consumer, -length(?4)) = ?4)
ORDER BY +o.seq LIMIT 100;

-- Returns every outbox row with the given message ID, across all topics.
--
-- Columns: topic, message ID, state, sequence number, tenant, idempotency key, number of
-- rejections, last error, due time, finish time, lease expiry, current time and whether the row is erased.
--
-- Arguments: ?1 message ID.
-- name: find_outbox_rows_by_id
WITH RECURSIVE sending(topic) AS (
    SELECT min(topic) FROM outbox_messages
    UNION ALL
    SELECT (SELECT min(o.topic) FROM outbox_messages AS o WHERE o.topic > k.topic) FROM sending AS k WHERE k.topic IS NOT NULL
)
SELECT o.topic, o.message_id, o.state, o.seq, o.tenant_id, coalesce(o.idempotency_key, ''), o.rejections, coalesce(o.last_error, ''),
       o.due_at,
       o.finished_at, o.lease_until,
       CAST(unixepoch('subsec') * 1000000 AS INTEGER), o.erased_at IS NOT NULL
FROM sending AS k CROSS JOIN outbox_messages AS o ON o.topic = k.topic AND {selective o.message_id = ?1}
ORDER BY 1, 4;

-- Returns the outbox row that has the given idempotency key, with the same columns as find_outbox_rows_by_id.
--
-- Arguments: ?1 tenant, ?2 idempotency key.
-- name: find_outbox_row_by_key
SELECT o.topic, o.message_id, o.state, o.seq, o.tenant_id, coalesce(o.idempotency_key, ''), o.rejections, coalesce(o.last_error, ''),
       o.due_at,
       o.finished_at, o.lease_until,
       CAST(unixepoch('subsec') * 1000000 AS INTEGER), o.erased_at IS NOT NULL
FROM outbox_messages AS o WHERE o.tenant_id = ?1 AND o.idempotency_key = ?2;
