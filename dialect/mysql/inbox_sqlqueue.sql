-- Statements of package sqlqueue for the queues in inbox_stored, for MySQL and MariaDB.
-- The contracts are in ../postgres/inbox_sqlqueue.sql.
--
-- The SQL fragments below fill in the placeholders of the claims, release_claims and count_backlog in
-- parts.sql, which the inbox shares with the outbox.

-- part: table
inbox_stored

-- part: waiting
accepted

-- part: of_queue
consumer = ${1} AND

-- part: keys_after
{anew CAST($11 AS BINARY) AS queue}
     STRAIGHT_JOIN inbox_stored AS y FORCE INDEX (inbox_stored_order) ON y.consumer >= a.queue AND y.consumer <= a.queue AND y.lane > {1}

-- Excludes the row o from the count of dead messages if the same message was later processed or
-- accepted, for example after a redelivery. Such a message has a row in inbox_messages.
-- part: dead
AND (SELECT m.state FROM inbox_messages AS m WHERE (m.consumer, m.message_id) = (o.consumer, o.message_id) AND {same_message o}) IS NULL

-- part: and_in_order
AND (IF(NOT EXISTS (SELECT 1 FROM inbox_stored AS a FORCE INDEX (inbox_stored_order) WHERE a.consumer = {other_queue $11} AND a.lane >= ''), NULL,
      (SELECT IF({is_retry_queue $11},
                 e.seq < {1}.seq AND {1}.state <> 'leased' AND (e.attempt > 0 OR e.due_at <= {1}.due_at),
                 e.seq < {1}.seq OR e.state = 'leased' OR {1}.attempt = 0 AND {1}.due_at > e.due_at)
       FROM inbox_stored AS e FORCE INDEX (inbox_stored_order) WHERE e.consumer = {other_queue $11} AND e.lane = {1}.lane
       ORDER BY e.lane, e.seq LIMIT 1)) IS NOT TRUE)

-- part: or_duplicate
OR ({1}.attempt <= {1}.rejections AND {is_retry_queue $11} AND COALESCE(
    (SELECT m.state IN ('p', 'a') FROM inbox_messages AS m WHERE (m.consumer, m.message_id) = ({owner $11}, {1}.message_id)
         AND {same_message {1}}), false))

-- part: and_topic
AND ((LENGTH($12) = 0 OR {1}.topic = $12 OR {any_topic {1}}) IS TRUE)

-- The sequence number of the message g that is being inserted. It is g.seq if the caller reserved a
-- number in advance. Otherwise it is the first number of the block reserved for this statement,
-- plus the message's position g.n.
-- part: given_number
COALESCE(g.seq, {first} + g.n)

-- name: reserve_numbers
{reserve};

-- Like append_binary, without $4. Each message has the field payload, in hexadecimal. It returns one row
-- per accepted message: the JSON array [[seq, '', id, due]], and an empty string.
--
-- The inbox rows are inserted first. That insert waits for any open transaction that has inserted
-- the same row. If that transaction commits, the library runs the statement again, which then skips
-- the duplicate.
--
-- The rows to replace are read without locks and deleted by primary key, which locks no gap. The read
-- follows the insert, because a message cannot become dead while its inbox row is locked. At Repeatable
-- Read, it misses a row that became dead after the snapshot; see superseded in inbox_retries.sql.
-- @inbox_dead lists the positions of the messages that have dead rows, in the form of @inbox_skipped. That
-- read locks, so it omits a row that was discarded after the snapshot. It also omits a row that has died
-- again since, because the library would not see a dead hook that committed then.
-- name: append_hex
{number}, @inbox_rows = $2;
{whole} SELECT CAST(JSON_ARRAYAGG(JSON_ARRAY(g.n)) AS BINARY) INTO @inbox_skipped FROM {ids @inbox_rows}
WHERE {taken $3, g.id} IS NOT NULL
   OR g.k IS NOT NULL AND {taken $3, {key g.tenant, 0x00, g.k}} IS NOT NULL
   OR (SELECT MAX(r.seq) FROM inbox_stored AS r FORCE INDEX (inbox_stored_id) WHERE r.consumer = {retry_queue $3} AND r.message_id = g.id) IS NOT NULL;
INSERT INTO inbox_messages (consumer, message_id, tenant_id, idempotency_key, state, owner, digest)
SELECT $3, x.id, x.tenant, x.k, x.state, x.owner, x.digest FROM (
    SELECT g.id, g.tenant, g.k, 'a' AS state, NULL AS owner, g.digest FROM {ids @inbox_rows} WHERE {is_new}
    UNION ALL
    SELECT {key g.tenant, 0x00, g.k}, '', NULL, 'k', g.id, NULL FROM {ids @inbox_rows} WHERE g.k IS NOT NULL AND {is_new}) AS x
ORDER BY x.state = 'k', x.id
ON DUPLICATE REPEAT;
{whole} SELECT JSON_ARRAYAGG(JSON_OBJECT('n', g.n, 'seq', o.seq, 'finished', o.finished_at)) INTO @inbox_gone FROM {ids @inbox_rows}
STRAIGHT_JOIN inbox_stored AS o FORCE INDEX (inbox_stored_id) ON o.consumer = $3 AND o.message_id = IF({is_new}, g.id, NULL);
DELETE o FROM {ids @inbox_gone} {row inbox_stored} WHERE o.state <> 'dead';
{whole} SELECT CAST(JSON_ARRAYAGG(JSON_ARRAY(n)) AS BINARY) INTO @inbox_dead FROM (
    SELECT g.n FROM JSON_TABLE(@inbox_gone, '$[*]' COLUMNS (n BIGINT PATH '$.n', seq BIGINT PATH '$.seq', finished BIGINT PATH '$.finished')) AS g
    {row inbox_stored} WHERE o.finished_at <=> g.finished {lock o}) AS dead;
INSERT INTO inbox_stored (seq, consumer, topic, message_id, tenant_id, idempotency_key, ordering_key, lane,
                          payload, metadata, content_type, source, occurred_at, due_at, digest)
SELECT {given_number}, $3, g.topic, g.id, g.tenant, g.k, g.ordering, g.ordering,
       UNHEX(CAST(g.payload AS CHAR CHARACTER SET ascii)), g.metadata, g.type, g.source, g.occurred, {due_time}, g.digest
FROM {rows @inbox_rows}
WHERE {is_new} AND (@inbox_dead IS NULL OR LOCATE(CAST(CONCAT('[', g.n, ']') AS BINARY), @inbox_dead) = 0);
SELECT JSON_ARRAY(JSON_ARRAY(o.seq, '', CONVERT(o.message_id USING utf8mb4), o.due_at)), ''
FROM {ids @inbox_rows} STRAIGHT_JOIN inbox_stored AS o FORCE INDEX (PRIMARY) ON o.seq = {given_number}
WHERE {is_new};

-- The first three steps find, lock and delete matching inbox rows whose lease has expired, so that the
-- next append can accept those messages. The other dialects do this in delete_expired_inbox_rows.
-- name: find_duplicates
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
       o.payload, COALESCE(o.metadata, '{}'), o.content_type, o.source, o.occurred_at, COALESCE(o.due_at, m.recorded_at),
       r.state <=> 'canceled', r.erased_at IS NOT NULL, COALESCE(m.digest, o.digest, 0),
       IF(o.seq IS NOT NULL AND o.digest IS NULL, {was_edited o}, false)
FROM {ids $1}
STRAIGHT_JOIN inbox_messages AS m FORCE INDEX (PRIMARY) ON m.consumer = $2 AND m.message_id = COALESCE(
    (SELECT i.owner FROM inbox_messages AS i WHERE i.consumer = $2 AND i.message_id = {key g.tenant, 0x00, g.k}),
    (SELECT i.message_id FROM inbox_messages AS i WHERE i.consumer = $2 AND i.message_id = g.id))
LEFT JOIN inbox_stored AS r FORCE INDEX (inbox_stored_id) ON r.consumer = m.consumer AND r.message_id = m.message_id AND r.state <> 'dead'
LEFT JOIN inbox_stored AS o FORCE INDEX (PRIMARY) ON o.seq = r.seq AND o.erased_at IS NULL AND NOT o.stripped
UNION ALL
SELECT g.n, o.seq, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       o.payload, o.metadata, o.content_type, o.source, o.occurred_at, o.due_at,
       false, false, COALESCE(o.digest, 0), IF(o.digest IS NULL, {was_edited o}, false)
FROM {ids $1} STRAIGHT_JOIN inbox_stored AS o FORCE INDEX (inbox_stored_id) ON o.consumer = {retry_queue $2} AND o.message_id = g.id
WHERE {taken $2, g.id} IS NULL AND {taken $2, {key g.tenant, 0x00, g.k}} IS NULL;

-- part: was_edited
({edited {1}} OR (SELECT MAX(s.seq) FROM inbox_stored AS s FORCE INDEX (inbox_stored_id)
                  WHERE s.consumer = CONCAT($2, ' (as it was 1)') AND s.message_id = {1}.message_id) IS NOT NULL)

-- Like claim_marked, without the mark and the column of the lowest sequence number.
-- name: claim_bounded
{claim};

-- It has the arguments and columns of claim_bounded, and takes the ordering keys from the due rows and the
-- expired leases. The first column is '+' if it reached the limit $7, and NULL otherwise.
-- name: claim_due_keys
{claim_due_keys};

-- The last columns of a claim.
-- part: and_last_column
, o.digest, o.must_run, g.expired AS lease_expired

-- Overrides the part in planner.sql. For a retry queue, it includes the rows of the main queue, because
-- a duplicate may block them; see or_duplicate.
-- part: due_keys
((SELECT ordering_key FROM inbox_stored FORCE INDEX (inbox_stored_time)
      WHERE consumer = $11 AND state = 'accepted' AND due_at <= {now} ORDER BY due_at {1}, seq {1} LIMIT $7)
     UNION ALL
     (SELECT ordering_key FROM inbox_stored FORCE INDEX (inbox_stored_time)
      WHERE {is_retry_queue $11} AND consumer = {owner $11} AND state = 'accepted' AND due_at <= {now} ORDER BY due_at {1}, seq {1} LIMIT $7))

-- It ignores $2.
-- name: has_claimable_rows
SELECT COUNT(*) >= 32 OR COALESCE(MAX(free), 0) FROM (
    (SELECT 1 AS free FROM inbox_stored AS o FORCE INDEX (inbox_stored_due)
     WHERE o.consumer = $3 AND o.state = 'accepted' AND o.ordering_key IS NULL AND o.due_at <= {now}
       AND o.due_at >= IF($1 > -72057594037927936, $1, -9223372036854775807 - 1) LIMIT 1)
    UNION ALL
    (SELECT COALESCE(o.lease_until, o.due_at) <= {now} FROM inbox_stored AS o FORCE INDEX (inbox_stored_order) WHERE o.consumer = $3 AND o.lane >= '' LIMIT 32)) AS unfinished;

-- name: release_claims
{release};

-- name: renew_claims
{whole} SELECT JSON_ARRAYAGG(seq) INTO @inbox_held FROM (
    SELECT o.seq FROM {leases} {row inbox_stored} WHERE o.lease_token = g.lease_token AND o.state = 'leased' {lock o} SKIP LOCKED) AS held;
UPDATE {seqs @inbox_held} {row inbox_stored} SET o.lease_until = {now} + $2;
SELECT g.seq FROM {seqs @inbox_held};

-- name: reject_claims
{held};
UPDATE {leases} {row inbox_stored}
SET o.rejections = o.rejections + 1, o.last_error = g.error, o.state = 'accepted', {unleased}, o.due_at = {delayed}
WHERE o.lease_token = g.lease_token AND o.state = 'leased';

-- name: count_backlog
{stats {earliest}};
