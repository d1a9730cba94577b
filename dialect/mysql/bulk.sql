-- Statements that replay or give up a page of stored messages, for MySQL and MariaDB.
-- The contracts are in ../postgres/bulk.sql.

-- The table that this file's statements work on. Shared SQL fragments in parts.sql refer to it as
-- {table}.
-- part: table
inbox_stored

-- Expands {1}, a JSON array of objects, into the table g, and joins the rows o of inbox_stored.
-- part: records
JSON_TABLE({1}, '$[*]' COLUMNS (seq BIGINT PATH '$.seq', keyed TINYINT PATH '$.keyed', broker TINYINT PATH '$.broker')) AS g {row inbox_stored}

-- part: consumer
{owner o.consumer}

-- part: not_running
(o.state <> 'leased' OR o.lease_until < {now})

-- The first step omits running messages, because their handlers may have locked the rows.
-- name: lock_stored_rows
{whole} SELECT JSON_ARRAYAGG(o.seq) INTO @inbox_idle FROM {seqs $1} {row inbox_stored} WHERE {not_running};
SELECT o.seq, o.consumer, o.message_id, o.state, o.tenant_id, COALESCE(o.idempotency_key, ''), o.metadata, o.last_error, o.rejections,
       COALESCE(o.digest, 0)
FROM {seqs @inbox_idle} {row inbox_stored} WHERE {not_running} {lock o};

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

-- The first two steps take the lock of the part alone for each message from a broker. See superseded in
-- dead.sql for the last condition on an accepted message.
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
