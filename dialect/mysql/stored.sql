-- Statements of accepted messages, for MySQL and MariaDB: the queue that the inbox keeps of each consumer. What they take and
-- return, says stored.sql of Postgres; parts.sql has what they share with others. The table names are the defaults; the library
-- puts the configured ones in their place.

-- part: table
inbox_stored

-- part: waiting
accepted

-- part: of_queue
consumer = ${1} AND

-- part: by_queue
consumer,

-- part: dead
AND {taken o.consumer, o.message_id} IS NULL

-- Adds the condition that no earlier row with the ordering key of the row {1} is unfinished in the consumer's other queue.
-- Accepted messages and a broker's messages thus form one queue per key.
-- part: and_in_order
AND ((IF(NOT EXISTS (SELECT 1 FROM inbox_stored AS a FORCE INDEX (inbox_stored_order) WHERE a.consumer = {other_queue $11} AND a.lane >= ''), NULL,
      (SELECT e.seq FROM inbox_stored AS e FORCE INDEX (inbox_stored_order) WHERE e.consumer = {other_queue $11} AND e.lane = {1}.lane
       ORDER BY e.consumer, e.lane, e.seq LIMIT 1)) < {1}.seq) IS NOT TRUE)

-- Makes the retry {1} due if the inbox has its id. It is then skipped as a duplicate, and no longer blocks its ordering key.
-- The limit on claims restores the backoff if the subscriber nacks it.
-- part: or_duplicate
OR ({1}.attempt <= {1}.rejections AND {is_retry_queue $11} AND COALESCE({taken {owner $11}, {1}.message_id} IN ('p', 'a'), false))

-- Adds the topic filter in $12 to a condition on the row {1}. It is never NULL, which aggregates would skip.
-- part: and_topic
AND ((LENGTH($12) = 0 OR {1}.topic = $12 OR {any_topic {1}}) IS TRUE)

-- part: given_number
COALESCE(g.seq, {first} + g.n)

-- The places of the messages that are new.
-- part: new
JSON_TABLE(@inbox_new, '$[*]' COLUMNS (n BIGINT PATH '$')) AS u

-- name: reserve
{reserve};

-- A message is new when its row in inbox_messages is. That is inserted first, which waits while somebody handles the message; where it has
-- been committed meanwhile, all begins anew.
-- name: append
{number}, @inbox_rows = $2;
{whole} SELECT JSON_ARRAYAGG(g.n) INTO @inbox_new FROM {ids @inbox_rows}
WHERE NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = $3 AND m.message_id = g.id)
  AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = $3 AND m.message_id = {key g.tenant, 0x00, g.k})
  AND (SELECT MAX(r.seq) FROM inbox_stored AS r FORCE INDEX (inbox_stored_id) WHERE r.consumer = {retry_queue $3} AND r.message_id = g.id) IS NULL;
INSERT INTO inbox_messages (consumer, message_id, tenant_id, idempotency_key, state, owner)
SELECT $3, x.id, x.tenant, x.k, x.state, x.owner FROM (
    SELECT g.n, g.id, g.tenant, g.k, 'a' AS state, NULL AS owner FROM {ids @inbox_rows}
    UNION ALL
    SELECT g.n, {key g.tenant, 0x00, g.k}, '', NULL, 'k', g.id FROM {ids @inbox_rows} WHERE g.k IS NOT NULL) AS x
WHERE x.n IN (SELECT u.n FROM {new})
ORDER BY x.state = 'k', x.id
ON DUPLICATE REPEAT;
DELETE o FROM {new} JOIN {ids @inbox_rows} ON g.n = u.n
STRAIGHT_JOIN inbox_stored AS o FORCE INDEX (inbox_stored_id) ON o.consumer = $3 AND o.message_id = g.id;
INSERT INTO inbox_stored (seq, consumer, topic, message_id, tenant_id, idempotency_key, ordering_key, lane,
                          payload, metadata, content_type, source, occurred_at, due_at)
SELECT {given_number}, $3, g.topic, g.id, g.tenant, g.k, g.ordering, g.ordering,
       UNHEX(CAST(g.payload AS CHAR CHARACTER SET ascii)), g.metadata, g.type, g.source, g.occurred, {due_time}
FROM {rows @inbox_rows}
WHERE g.n IN (SELECT u.n FROM {new});
SELECT JSON_ARRAY(JSON_ARRAY(o.seq, '', CONVERT(o.message_id USING utf8mb4), o.due_at)), ''
FROM {new} JOIN {ids @inbox_rows} ON g.n = u.n
STRAIGHT_JOIN inbox_stored AS o FORCE INDEX (PRIMARY) ON o.seq = {given_number};

-- First of all it frees the messages whose lease has run out, as before_find of Postgres does: they are found, locked where nobody else
-- takes them over, and deleted.
-- name: find
{whole} SELECT {as_messages} INTO @inbox_gone FROM (
    SELECT i.consumer, i.message_id FROM {ids $1}
    STRAIGHT_JOIN inbox_messages AS i FORCE INDEX (PRIMARY) ON i.consumer = $2 AND i.message_id = g.id
    WHERE i.state = 'l' AND i.lease_until < {now}
    UNION
    SELECT i.consumer, i.message_id FROM {ids $1}
    STRAIGHT_JOIN inbox_messages AS k FORCE INDEX (PRIMARY) ON k.consumer = $2 AND k.message_id = {key g.tenant, 0x00, g.k}
    STRAIGHT_JOIN inbox_messages AS i FORCE INDEX (PRIMARY) ON i.consumer = k.consumer AND i.message_id = k.owner
    WHERE i.state = 'l' AND i.lease_until < {now}) AS old;
{whole} SELECT {as_messages} INTO @inbox_gone FROM (
    SELECT m.consumer, m.message_id FROM {found @inbox_gone} STRAIGHT_JOIN inbox_messages AS m {of_found m}
    WHERE m.state = 'l' AND m.lease_until < {now} {lock m} SKIP LOCKED) AS old;
DELETE m, k FROM {found @inbox_gone} STRAIGHT_JOIN inbox_messages AS m {of_found m}
{with_key};
SELECT g.n, COALESCE(o.seq, 0), COALESCE(o.topic, ''), m.message_id, m.tenant_id, m.idempotency_key, o.ordering_key,
       o.payload, COALESCE(o.metadata, '{}'), o.content_type, o.source, o.occurred_at, COALESCE(o.due_at, m.recorded_at)
FROM {ids $1}
STRAIGHT_JOIN inbox_messages AS m FORCE INDEX (PRIMARY) ON m.consumer = $2 AND m.message_id = COALESCE(
    (SELECT i.message_id FROM inbox_messages AS i WHERE i.consumer = $2 AND i.message_id = g.id),
    (SELECT i.owner FROM inbox_messages AS i WHERE i.consumer = $2 AND i.message_id = {key g.tenant, 0x00, g.k}))
LEFT JOIN inbox_stored AS o FORCE INDEX (inbox_stored_id) ON o.consumer = m.consumer AND o.message_id = m.message_id AND o.state <> 'dead'
UNION ALL
SELECT g.n, o.seq, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       o.payload, o.metadata, o.content_type, o.source, o.occurred_at, o.due_at
FROM {ids $1} STRAIGHT_JOIN inbox_stored AS o FORCE INDEX (inbox_stored_id) ON o.consumer = {retry_queue $2} AND o.message_id = g.id
WHERE {taken $2, g.id} IS NULL AND {taken $2, {key g.tenant, 0x00, g.k}} IS NULL;

-- name: claim_bounded
{claim};

-- name: release
{release};

-- A row whose handler's transaction is open is passed over: its lock keeps others away, and must not be waited for.
-- name: renew
{whole} SELECT JSON_ARRAYAGG(seq) INTO @inbox_held FROM (
    SELECT o.seq FROM {leases} {row inbox_stored} WHERE o.receipt = g.receipt AND o.state = 'leased' {lock o} SKIP LOCKED) AS held;
UPDATE {seqs @inbox_held} {row inbox_stored} SET o.lease_until = {now} + $2;
SELECT g.seq FROM {seqs @inbox_held};

-- name: reject
{held};
UPDATE {leases} {row inbox_stored}
SET o.rejections = o.rejections + 1, o.last_error = g.error, o.state = 'accepted', {unleased}, o.due_at = {delayed}
WHERE o.receipt = g.receipt AND o.state = 'leased';

-- name: stats
{stats};
