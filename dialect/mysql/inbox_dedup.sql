-- Statements of package dedup, which deduplicates messages, for MySQL and MariaDB.
-- The contracts are in ../postgres/inbox_dedup.sql.
--
-- A message with an idempotency key also has a key row, in state 'k', whose owner column holds the message
-- ID.

-- The table that this file's statements work on. Shared SQL fragments in parts.sql refer to it as
-- {table}.
-- part: table
inbox_stored

-- For a message with an idempotency key, it also inserts a second row that reserves that key. It returns
-- ('fresh', '') if the row was inserted, and no row otherwise.
--
-- A concurrent delivery of the same message waits on the primary key until the first delivery's
-- transaction ends. innodb_lock_wait_timeout limits the wait.
--
-- The statement is a plain INSERT. INSERT IGNORE would truncate long IDs and could mistake two messages
-- for one. An INSERT that first checks for the row fails on MariaDB 11 if it has to wait.
-- name: insert_inbox_row
INSERT INTO inbox_messages (consumer, message_id, tenant_id, idempotency_key, state, owner, digest)
SELECT CAST($2 AS BINARY), CAST($3 AS BINARY), CAST($4 AS BINARY), CAST($5 AS BINARY), 'p', NULL, CAST($6 AS SIGNED)
UNION ALL
SELECT CAST($2 AS BINARY), {key CAST($4 AS BINARY), 0x00, CAST($5 AS BINARY)}, '', NULL, 'k', CAST($3 AS BINARY), NULL FROM DUAL WHERE $5 IS NOT NULL
RETURNING 'fresh', '';

-- Runs instead of insert_inbox_row for a message without an idempotency key. It avoids the cost of the
-- UNION.
-- name: insert_inbox_row_keyless
INSERT INTO inbox_messages (consumer, message_id, tenant_id, state, digest)
VALUES (CAST($2 AS BINARY), CAST($3 AS BINARY), CAST($4 AS BINARY), 'p', $6)
RETURNING 'fresh', '';

-- name: find_inbox_row
SELECT state, message_id, tenant_id, idempotency_key, digest FROM (
    SELECT state, message_id, tenant_id, idempotency_key, digest, 0 AS by_key FROM inbox_messages WHERE consumer = $1 AND message_id = $2
    UNION ALL
    SELECT m.state, m.message_id, m.tenant_id, m.idempotency_key, m.digest, 1 FROM inbox_messages AS k FORCE INDEX (PRIMARY)
    STRAIGHT_JOIN inbox_messages AS m FORCE INDEX (PRIMARY) ON m.consumer = k.consumer AND m.message_id = k.owner
    WHERE k.consumer = $1 AND k.message_id = {key $3, 0x00, $4}
) AS found
ORDER BY state = 'l', by_key DESC
LIMIT 1;

-- Runs instead of find_inbox_row for a message without an idempotency key. It needs no temporary table.
-- name: find_inbox_row_keyless
SELECT state, message_id, tenant_id, idempotency_key, digest FROM inbox_messages WHERE consumer = $1 AND message_id = $2;

-- name: read_inbox_state
SELECT state FROM inbox_messages WHERE consumer = $1 AND message_id = $2;

-- name: find_dead_letter
SELECT seq, payload, metadata, tenant_id, idempotency_key, digest FROM inbox_stored FORCE INDEX (inbox_stored_id)
WHERE consumer = $1 AND message_id = $2 AND state = 'dead';

-- The message_id of a key row is 0x00, the tenant, 0x00 and the key. No tenant or message ID contains
-- 0x00, so the range holds exactly the key rows that have a tenant.
-- name: has_tenant_keys
SELECT 1 FROM inbox_messages FORCE INDEX (PRIMARY)
WHERE consumer = $1 AND message_id >= 0x0001 AND message_id < 0x01
ORDER BY message_id LIMIT 1;

-- It also deletes the extra row that reserves the message's idempotency key.
-- name: delete_inbox_row
DELETE m, k FROM inbox_messages AS m FORCE INDEX (PRIMARY) {with_key}
WHERE m.consumer = $1 AND m.message_id = $2;

-- name: set_inbox_row_processed
UPDATE inbox_messages SET state = 'p', receipt = NULL, lease_until = NULL, recorded_at = $4,
    digest = COALESCE(digest, $5)
WHERE consumer = $1 AND message_id = $2 AND state = $3;

-- The leased inbox rows of the consumer $2 that have the message ID $3, or the tenant $4 and
-- idempotency key $5. It uses UNION because a WHERE clause with OR would read all rows of the
-- consumer.
-- part: holders
SELECT m.consumer, m.message_id, m.lease_until FROM inbox_messages AS m WHERE m.consumer = $2 AND m.message_id = $3 AND m.state = 'l'
    UNION
    SELECT m.consumer, m.message_id, m.lease_until FROM inbox_messages AS k STRAIGHT_JOIN inbox_messages AS m ON m.consumer = k.consumer AND m.message_id = k.owner
    WHERE k.consumer = $2 AND k.message_id = {key $4, 0x00, $5} AND m.state = 'l'

-- The number of deleted rows includes the extra rows that reserve idempotency keys.
-- name: delete_expired_leases
SELECT {as_messages} INTO @inbox_gone FROM ({holders}) AS held WHERE held.lease_until < {now};
DELETE m, k FROM {found @inbox_gone} STRAIGHT_JOIN inbox_messages AS m {of_found m}
{with_key}
WHERE m.state = 'l' AND m.lease_until < {now};
SELECT ROW_COUNT(), (SELECT COALESCE(MAX(GREATEST(0, held.lease_until - {now})), 0) FROM ({holders}) AS held), '';

-- name: is_retry_leased
SELECT 1 FROM inbox_stored WHERE seq = $3 AND lease_token = $4 AND message_id = $2 AND {owner consumer} = $1;

-- It returns one row per inserted message: a JSON array that contains its ID, and an empty string.
--
-- The statement first finds the new messages. It inserts their inbox rows in ID order and then the rows
-- that reserve their idempotency keys, so that two transactions with the same messages cannot deadlock. If
-- another transaction commits one of the rows in between, the library runs the statement again, which then
-- skips the duplicate.
-- name: insert_inbox_rows
{whole} SELECT JSON_ARRAYAGG(JSON_OBJECT('id', CONVERT(g.id USING utf8mb4), 'tenant', CONVERT(g.tenant USING utf8mb4), 'key', CONVERT(g.k USING utf8mb4),
                                         'digest', g.digest)) INTO @inbox_new
FROM {new_rows $3}
WHERE NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = $2 AND m.message_id = g.id)
  AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = $2 AND m.message_id = {key g.tenant, 0x00, g.k});
INSERT INTO inbox_messages (consumer, message_id, tenant_id, idempotency_key, state, owner, digest)
SELECT $2, x.id, x.tenant, x.k, x.state, x.owner, x.digest FROM (
    SELECT g.id, g.tenant, g.k, 'p' AS state, NULL AS owner, g.digest FROM {new_rows @inbox_new}
    UNION ALL
    SELECT {key g.tenant, 0x00, g.k}, '', NULL, 'k', g.id, NULL FROM {new_rows @inbox_new} WHERE g.k IS NOT NULL) AS x
ORDER BY x.state = 'k', x.id
ON DUPLICATE REPEAT;
SELECT JSON_ARRAY(CONVERT(g.id USING utf8mb4)), '' FROM {new_rows @inbox_new};

-- Expands {1}, a JSON array of messages, into the table g.
-- part: new_rows
JSON_TABLE({1}, '$[*]' COLUMNS (id VARBINARY(255) PATH '$.id', tenant VARBINARY(255) PATH '$.tenant', k VARBINARY(255) PATH '$.key',
    digest BIGINT PATH '$.digest')) AS g

-- name: find_inbox_rows
SELECT STRAIGHT_JOIN g.n, m.state, m.message_id, m.tenant_id, m.idempotency_key, m.digest
FROM {ids $2}
LEFT JOIN inbox_messages AS by_id FORCE INDEX (PRIMARY) ON by_id.consumer = $1 AND by_id.message_id = g.id
LEFT JOIN inbox_messages AS k FORCE INDEX (PRIMARY) ON k.consumer = $1 AND k.message_id = {key g.tenant, 0x00, g.k}
LEFT JOIN inbox_messages AS by_key FORCE INDEX (PRIMARY) ON by_key.consumer = $1 AND by_key.message_id = k.owner
JOIN inbox_messages AS m FORCE INDEX (PRIMARY) ON m.consumer = $1
     AND m.message_id = IF(by_key.state <> 'l' OR by_id.state IS NULL, by_key.message_id, by_id.message_id);

-- name: read_hook_records
SELECT g.n, m.hook_skipped IS NOT TRUE, m.had_success IS TRUE FROM {hook_messages}
STRAIGHT_JOIN inbox_messages AS m FORCE INDEX (PRIMARY) ON m.consumer = g.hook AND m.message_id = g.id
UNION ALL
SELECT g.n, FALSE, TRUE FROM {hook_messages}
STRAIGHT_JOIN inbox_failures AS f FORCE INDEX (PRIMARY) ON f.consumer = g.consumer AND f.message_id = g.id
WHERE f.had_success;

-- part: hook_messages
JSON_TABLE($1, '$[*]' COLUMNS (n BIGINT PATH '$.n', consumer VARBINARY(255) PATH '$.consumer',
                               hook VARBINARY(255) PATH '$.hook', id VARBINARY(255) PATH '$.id')) AS g

-- It returns only the sequence numbers.
-- name: mark_processed
{held};
UPDATE {leases} {row inbox_stored}
STRAIGHT_JOIN inbox_messages AS m FORCE INDEX (PRIMARY) ON m.consumer = o.consumer AND m.message_id = o.message_id
SET m.state = 'p', m.recorded_at = {now}
WHERE o.lease_token = g.lease_token AND o.state = 'leased' AND m.state = 'a';
UPDATE {leases} {row inbox_stored}
SET o.state = 'processed', o.finished_at = {now}, o.lane = NULL, {unleased},
    o.expired_leases = NULL, o.first_expired_at = NULL, o.last_expired_at = NULL
WHERE o.lease_token = g.lease_token AND o.state = 'leased';

-- The time of the consumer's rename marker.
-- part: since
(SELECT n.recorded_at FROM inbox_messages AS n WHERE n.consumer = $1 AND n.message_id = $2)

-- name: has_rows_of_former_name
SELECT COUNT(*) = 10 OR COUNT(CASE WHEN m.message_id <> $2 AND m.state IN ('p', 'a') AND COALESCE(m.recorded_at < {since}, TRUE) THEN 1 END) > 0
FROM (SELECT message_id, state, recorded_at FROM inbox_messages FORCE INDEX (PRIMARY) WHERE consumer = $3 ORDER BY message_id LIMIT 10) AS m;

-- name: find_row_of_former_name
SELECT m.state, m.message_id, m.tenant_id, m.idempotency_key, m.digest FROM (
    SELECT state, message_id, tenant_id, idempotency_key, digest, recorded_at, 0 AS by_key FROM inbox_messages WHERE consumer = $3 AND message_id = $4
    UNION ALL
    SELECT m.state, m.message_id, m.tenant_id, m.idempotency_key, m.digest, m.recorded_at, 1
    FROM inbox_messages AS k STRAIGHT_JOIN inbox_messages AS m ON m.consumer = k.consumer AND m.message_id = k.owner
    WHERE k.consumer = $3 AND k.message_id = {key $5, 0x00, $6}
) AS m
WHERE m.state IN ('p', 'a') AND m.recorded_at < {since}
ORDER BY m.by_key DESC
LIMIT 1;
