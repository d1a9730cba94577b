-- Statements that insert several inbox rows together, for MySQL and MariaDB.

-- Inserts the inbox rows of several messages, skipping each message whose ID or idempotency key
-- already has a row. Returns one row per inserted message: a JSON array that contains its ID, and
-- an empty string.
--
-- Arguments:
--   $1  lock wait timeout (ignored)
--   $2  consumer
--   $3  JSON array of {n, id, tenant, key}, where n is the message's position
--
-- The statement first finds the new messages. It inserts their inbox rows in ID order and then the
-- rows that reserve their idempotency keys, so that two transactions with the same messages cannot
-- deadlock. If another transaction commits one of the rows in between, the library runs the
-- statement again, which then skips the duplicate.
-- name: begin_batch
{whole} SELECT JSON_ARRAYAGG(JSON_OBJECT('id', CONVERT(g.id USING utf8mb4), 'tenant', CONVERT(g.tenant USING utf8mb4), 'key', CONVERT(g.k USING utf8mb4))) INTO @inbox_new
FROM {ids $3}
WHERE NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = $2 AND m.message_id = g.id)
  AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = $2 AND m.message_id = {key g.tenant, 0x00, g.k});
INSERT INTO inbox_messages (consumer, message_id, tenant_id, idempotency_key, state, owner)
SELECT $2, x.id, x.tenant, x.k, x.state, x.owner FROM (
    SELECT g.id, g.tenant, g.k, 'p' AS state, NULL AS owner FROM {ids @inbox_new}
    UNION ALL
    SELECT {key g.tenant, 0x00, g.k}, '', NULL, 'k', g.id FROM {ids @inbox_new} WHERE g.k IS NOT NULL) AS x
ORDER BY x.state = 'k', x.id
ON DUPLICATE REPEAT;
SELECT JSON_ARRAY(CONVERT(g.id USING utf8mb4)), '' FROM {ids @inbox_new};

-- For each message that begin_batch skipped, looks up the inbox row with the same ID or idempotency key.
-- If two rows match, a row that is not leased is preferred. Returns n, the row's state and the row's message
-- ID for each message. The state is NULL if the row no longer exists.
--
-- Arguments: $1 consumer, $2 JSON array of {n, id, tenant, key}, where n is the message's position.
-- name: find_batch_first
SELECT found.n, COALESCE(NULLIF(found.a, 'l'), NULLIF(found.b, 'l'), found.a, found.b),
       IF(found.a <> 'l' OR found.a = 'l' AND COALESCE(found.b, 'l') = 'l', found.id, found.owner)
FROM (SELECT g.n, g.id,
             (SELECT m.state FROM inbox_messages AS m WHERE m.consumer = $1 AND m.message_id = g.id) AS a,
             (SELECT m.state FROM inbox_messages AS k STRAIGHT_JOIN inbox_messages AS m ON m.consumer = k.consumer AND m.message_id = k.owner
              WHERE k.consumer = $1 AND k.message_id = {key g.tenant, 0x00, g.k}) AS b,
             (SELECT k.owner FROM inbox_messages AS k WHERE k.consumer = $1 AND k.message_id = {key g.tenant, 0x00, g.k}) AS owner
      FROM {ids $2}) AS found;
