-- Statements of package retries, which makes messages retrying or dead, and replays them, for MySQL and
-- MariaDB.
-- The contracts are in ../postgres/inbox_retries.sql.

-- The table that this file's statements work on. Shared SQL fragments in parts.sql refer to it as
-- {table}.
-- part: table
inbox_stored

-- name: upsert_retry
{alone};
UPDATE inbox_stored AS o FORCE INDEX (inbox_stored_id)
SET o.state = 'accepted', {unleased}, o.last_error = $6, o.rejections = $7, o.due_at = {now} + $11
WHERE o.consumer = $1 AND o.message_id = $2;
{number};
INSERT INTO inbox_stored (seq, consumer, message_id, topic, payload, metadata, last_error, rejections, tenant_id, idempotency_key,
                          ordering_key, lane, due_at, content_type, source, occurred_at, digest)
SELECT {first}, $1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $10, {now} + $11, $12, $13, $14, $15 {unless_kept};

-- name: back_off_claimed
{held};
UPDATE {leases} {row inbox_stored}
SET o.state = 'accepted', {unleased}, o.last_error = g.error, o.rejections = g.failures, o.due_at = {now} + g.delay,
    o.must_run = o.must_run OR g.must_run
WHERE o.lease_token = g.lease_token AND o.state = 'leased';

-- name: insert_blocked
{alone};
{number};
INSERT INTO inbox_stored (seq, consumer, message_id, topic, payload, metadata, tenant_id, idempotency_key, ordering_key, lane, digest)
SELECT {first}, $1, $2, $3, $4, $5, $6, $7, $8, $8, $9 {unless_kept};

-- name: update_stored_row
UPDATE inbox_stored AS o
SET o.consumer = $2, o.state = $3, o.tenant_id = $4, o.idempotency_key = $5, o.metadata = $6, o.last_error = $7, o.rejections = $8,
    o.due_at = {now} + $9, o.finished_at = IF($3 = 'dead', {now}, NULL), o.lane = IF($3 = 'dead', NULL, o.ordering_key), {unleased},
    o.digest = $10, o.must_run = o.must_run OR $3 = 'dead',
    o.expired_leases = CASE WHEN $3 <> 'dead' THEN o.expired_leases END,
    o.first_expired_at = CASE WHEN $3 <> 'dead' THEN o.first_expired_at END,
    o.last_expired_at = CASE WHEN $3 <> 'dead' THEN o.last_expired_at END
WHERE o.seq = $1;

-- name: replace_message
SET @inbox_payload = $4;
UPDATE inbox_stored AS o FORCE INDEX (inbox_stored_id)
SET topic = $3, payload = @inbox_payload, metadata = $5, tenant_id = $6, idempotency_key = $7, digest = $9
WHERE o.consumer = $1 AND o.message_id = $2 AND ($8 OR o.payload <> @inbox_payload) AND NOT ({edited o});
SET @inbox_payload = NULL;

-- An earlier dead row with the ID is deleted; see superseded.
-- name: mark_claimed_dead
SELECT seq FROM inbox_stored WHERE seq = $1 AND lease_token = $2 AND state = 'leased' FOR UPDATE;
DELETE m, k FROM inbox_stored AS o STRAIGHT_JOIN inbox_messages AS m FORCE INDEX (PRIMARY) ON m.consumer = o.consumer AND m.message_id = o.message_id
{with_key}
WHERE o.seq = $1 AND o.lease_token = $2 AND o.state = 'leased' AND m.state = 'a';
DELETE d FROM inbox_stored AS o FORCE INDEX (PRIMARY)
STRAIGHT_JOIN inbox_stored AS d FORCE INDEX (inbox_stored_id) ON d.consumer = o.consumer AND d.message_id = o.message_id AND d.state = 'dead'
WHERE o.seq = $1 AND o.lease_token = $2 AND o.state = 'leased';
UPDATE inbox_stored AS o FORCE INDEX (PRIMARY)
SET o.state = 'dead', o.must_run = TRUE, o.finished_at = {now}, o.lane = NULL, o.last_error = $3, o.rejections = $4, {unleased},
    o.expired_leases = NULL, o.first_expired_at = NULL, o.last_expired_at = NULL
WHERE o.seq = $1 AND o.lease_token = $2 AND o.state = 'leased';

-- Whether the dead row o has a successor: another row with its ID that is not dead, or that became
-- dead later. This happens if Accept runs at Repeatable Read, and o was committed after the snapshot.
-- Replaying both rows as accepted messages would run both.
-- part: superseded
((SELECT 1 FROM inbox_stored AS s FORCE INDEX (inbox_stored_id) WHERE s.consumer = o.consumer AND s.message_id = o.message_id
  AND (s.state <> 'dead' OR (s.finished_at, s.seq) > (o.finished_at, o.seq)) LIMIT 1) IS NOT NULL)

-- If several of the messages share an idempotency key, only one gets a row. The rows are inserted in the
-- same order as in insert_inbox_rows, to avoid deadlocks.
-- name: insert_replayed_inbox_rows
{whole} SELECT JSON_ARRAYAGG(seq) INTO @inbox_dead FROM (
    SELECT o.seq FROM {seqs $1} {row inbox_stored} WHERE o.state = 'dead' {lock o}) AS dead;
{whole} SELECT JSON_ARRAYAGG(free.seq) INTO @inbox_new FROM (
    SELECT o.seq, ROW_NUMBER() OVER (PARTITION BY o.consumer, COALESCE({key_of o}, o.message_id) ORDER BY o.message_id) AS nth FROM {seqs @inbox_dead} {row inbox_stored}
    WHERE NOT {superseded}
      AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id)
      AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = {key_of o})) AS free
WHERE free.nth = 1;
INSERT INTO inbox_messages (consumer, message_id, tenant_id, idempotency_key, state, owner, digest)
SELECT x.consumer, x.id, x.tenant, x.k, x.state, x.owner, x.digest FROM (
    SELECT o.consumer, o.message_id AS id, o.tenant_id AS tenant, o.idempotency_key AS k, 'a' AS state, NULL AS owner, o.digest
    FROM {seqs @inbox_new} {row inbox_stored}
    UNION ALL
    SELECT o.consumer, {key_of o}, '', NULL, 'k', o.message_id, NULL FROM {seqs @inbox_new} {row inbox_stored} WHERE o.idempotency_key IS NOT NULL) AS x
ORDER BY x.state = 'k', x.consumer, x.id
ON DUPLICATE REPEAT;

-- Expands {1}, a JSON array of objects, into the table g, and joins the rows o of inbox_stored.
-- part: records
JSON_TABLE({1}, '$[*]' COLUMNS (seq BIGINT PATH '$.seq', keyed TINYINT PATH '$.keyed', broker TINYINT PATH '$.broker')) AS g {row inbox_stored}

-- part: consumer
{owner o.consumer}

-- name: read_inbox_states_of_stored
SELECT o.seq, {taken {consumer}, o.message_id},
       IF(g.keyed, (SELECT m.state FROM inbox_messages AS k FORCE INDEX (PRIMARY)
                    STRAIGHT_JOIN inbox_messages AS m FORCE INDEX (PRIMARY) ON m.consumer = k.consumer AND m.message_id = k.owner
                    WHERE k.consumer = {consumer} AND k.message_id = {key_of o}), NULL),
       {copy_in {other_queue o.consumer}} IS NOT NULL
FROM {records $1};

-- The rows are inserted in the same order as in insert_inbox_rows, to avoid deadlocks.
-- name: insert_inbox_rows_of_stored
{whole} SELECT JSON_ARRAYAGG(JSON_OBJECT('seq', o.seq, 'keyed', g.keyed)) INTO @inbox_new FROM {records $1}
WHERE {taken {consumer}, o.message_id} IS NULL AND (NOT g.keyed OR {taken {consumer}, {key_of o}} IS NULL);
INSERT INTO inbox_messages (consumer, message_id, tenant_id, idempotency_key, state, owner)
SELECT x.consumer, x.id, x.tenant, x.k, x.state, x.owner FROM (
    SELECT {consumer} AS consumer, o.message_id AS id, o.tenant_id AS tenant, IF(g.keyed, o.idempotency_key, NULL) AS k, 'p' AS state, NULL AS owner
    FROM {records @inbox_new}
    UNION ALL
    SELECT {consumer}, {key_of o}, '', NULL, 'k', o.message_id FROM {records @inbox_new} WHERE g.keyed) AS x
ORDER BY x.state = 'k', x.consumer, x.id
ON DUPLICATE REPEAT;
SELECT {consumer}, o.message_id FROM {records @inbox_new};

-- name: delete_inbox_rows_of_stored
DELETE m, k FROM {records $1}
STRAIGHT_JOIN inbox_messages AS m FORCE INDEX (PRIMARY) ON m.consumer = {consumer} AND m.message_id = o.message_id {with_key};

-- name: mark_stored_rows_dead
UPDATE JSON_TABLE($1, '$[*]' COLUMNS (seq BIGINT PATH '$.seq', metadata LONGTEXT CHARACTER SET utf8mb4 PATH '$.metadata')) AS g {row inbox_stored}
SET o.consumer = {consumer}, o.state = 'dead', o.metadata = COALESCE(g.metadata, o.metadata), o.last_error = IF(LENGTH(o.last_error) > 0, o.last_error, $2),
    o.must_run = TRUE, o.due_at = {now}, o.finished_at = {now}, o.lane = NULL, {unleased},
    o.expired_leases = NULL, o.first_expired_at = NULL, o.last_expired_at = NULL;

-- The first two steps take the lock of the part alone for each message from a broker. See superseded for
-- the last condition on an accepted message.
-- name: replay_stored_rows
INSERT INTO inbox_messages (consumer, message_id)
SELECT x.queue, x.id FROM (SELECT {retry_queue o.consumer} AS queue, o.message_id AS id FROM {records $1} WHERE g.broker {ranged NULL, NULL}) AS x
ORDER BY x.queue, x.id
ON DUPLICATE KEY UPDATE consumer = x.queue;
DELETE m FROM {records $1}
STRAIGHT_JOIN inbox_messages AS m FORCE INDEX (PRIMARY) ON m.consumer = {retry_queue o.consumer} AND m.message_id = o.message_id WHERE g.broker;
{whole} SELECT JSON_ARRAYAGG(JSON_OBJECT('seq', o.seq, 'broker', g.broker)) INTO @inbox_new FROM {records $1}
WHERE IF(g.broker, {copy_in {retry_queue o.consumer}} IS NULL,
         {taken o.consumer, o.message_id} <=> 'a' AND {copy_in o.consumer AND (s.state <> 'dead' OR (s.finished_at, s.seq) > (o.finished_at, o.seq))} IS NULL);
{number};
UPDATE (SELECT g.seq, g.broker, ROW_NUMBER() OVER (ORDER BY g.seq) - 1 AS place
        FROM JSON_TABLE(@inbox_new, '$[*]' COLUMNS (seq BIGINT PATH '$.seq', broker TINYINT PATH '$.broker')) AS g) AS g
{row inbox_stored}
SET o.seq = {first} + g.place, o.consumer = IF(g.broker, {retry_queue o.consumer}, o.consumer), o.lane = o.ordering_key, o.state = 'accepted',
    o.due_at = {now}, o.attempt = 0, o.rejections = 0, o.finished_at = NULL, o.must_run = TRUE;
SELECT seq, consumer FROM inbox_stored FORCE INDEX (PRIMARY) WHERE {numbered};

-- 1 if a row s in the queue {1} has the message ID of the row o, and otherwise NULL.
-- part: copy_in
(SELECT 1 FROM inbox_stored AS s FORCE INDEX (inbox_stored_id) WHERE s.message_id = o.message_id AND s.consumer = {1} LIMIT 1)

-- name: delete_failure_counts_of_stored
DELETE f FROM {records $1} STRAIGHT_JOIN inbox_failures AS f FORCE INDEX (PRIMARY) ON f.consumer = {consumer} AND f.message_id = o.message_id;
