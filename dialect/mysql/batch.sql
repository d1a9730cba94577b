-- Statements that insert several inbox rows together, for MySQL and MariaDB.
-- The contracts are in ../postgres/batch.sql.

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
