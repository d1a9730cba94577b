-- Statements that stage several inbox rows at once, for SQLite. The table names are the defaults;
-- the library puts the configured ones in their place.

-- Stages rows in the order given, and returns the ids of those that were not there, a JSON array
-- each. ?1 is the lock wait bound elsewhere. ?2 consumer, ?3 JSON array of {n, id, tenant, key}.
-- name: begin_batch
INSERT INTO inbox_messages (consumer, message_id, tenant_id, idempotency_key)
SELECT ?2, value ->> 'id', value ->> 'tenant', value ->> 'key'
FROM json_each(?3)
WHERE ?1 IS NOT NULL
ORDER BY value ->> 'n'
ON CONFLICT DO NOTHING
RETURNING json_array(message_id), '';

-- The states of the rows that begin_batch collided with, as find gives them one by one.
-- ?1 consumer, ?2 JSON array of {n, id, tenant, key}.
-- name: find_batch
SELECT g.value ->> 'n', (
    SELECT state FROM (
        SELECT state FROM inbox_messages WHERE consumer = ?1 AND message_id = g.value ->> 'id'
        UNION ALL
        SELECT state FROM inbox_messages WHERE consumer = ?1 AND tenant_id = g.value ->> 'tenant' AND idempotency_key = g.value ->> 'key'
    )
    ORDER BY state = 'l'
    LIMIT 1)
FROM json_each(?2) AS g;

-- The same with the id of the message that was there.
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
