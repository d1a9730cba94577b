-- Statements that insert several inbox rows together, for SQLite.

-- Inserts the inbox rows of several messages, skipping each message whose ID or idempotency key
-- already has a row. Returns one row per inserted message: a JSON array that contains its ID, and
-- an empty string.
--
-- Arguments:
--   ?1  lock wait timeout (ignored, but must not be NULL)
--   ?2  consumer
--   ?3  JSON array of {n, id, tenant, key}, where n is the message's position
--
-- Rows are inserted in order of n.
-- name: begin_batch
INSERT INTO inbox_messages (consumer, message_id, tenant_id, idempotency_key)
SELECT ?2, value ->> 'id', value ->> 'tenant', value ->> 'key'
FROM json_each(?3)
WHERE ?1 IS NOT NULL
ORDER BY value ->> 'n'
ON CONFLICT DO NOTHING
RETURNING json_array(message_id), '';

-- For each message that begin_batch skipped, looks up the inbox row with the same ID or idempotency key.
-- If two rows match, a row that is not leased is preferred. Returns n, the row's state and the row's message
-- ID for each message. The state is NULL if the row no longer exists.
--
-- Arguments: ?1 consumer, ?2 JSON array of {n, id, tenant, key}, where n is the message's position.
-- name: find_batch_first
SELECT n, substr(found, 1, 1), substr(found, 2)
FROM (SELECT g.value ->> 'n' AS n, (
          SELECT state || message_id FROM (
              SELECT state, message_id FROM inbox_messages WHERE consumer = ?1 AND message_id = g.value ->> 'id'
              UNION ALL
              SELECT state, message_id FROM inbox_messages WHERE consumer = ?1 AND tenant_id = g.value ->> 'tenant' AND idempotency_key = g.value ->> 'key')
          ORDER BY state = 'l'
          LIMIT 1) AS found
      FROM json_each(?2) AS g);
