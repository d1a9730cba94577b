-- Statements that insert several inbox rows together, for SQLite.
-- The contracts are in ../postgres/batch.sql.

-- It returns one row per inserted message: a JSON array that contains its ID, and an empty string.
-- name: insert_inbox_rows
INSERT INTO inbox_messages (consumer, message_id, tenant_id, idempotency_key, digest)
SELECT ?2, value ->> 'id', value ->> 'tenant', value ->> 'key', value ->> 'digest'
FROM json_each(?3)
WHERE ?1 IS NOT NULL
ORDER BY value ->> 'n'
ON CONFLICT DO NOTHING
RETURNING json_array(message_id), '';

-- name: find_inbox_rows
SELECT g.value ->> 'n', m.state, m.message_id, m.tenant_id, m.idempotency_key, m.digest
FROM json_each(?2) AS g CROSS JOIN inbox_messages AS m
WHERE m.consumer = ?1 AND {selective m.message_id = (
    SELECT message_id FROM (
        SELECT state, message_id, 0 AS by_key FROM inbox_messages WHERE consumer = ?1 AND {selective message_id = g.value ->> 'id'}
        UNION ALL
        SELECT state, message_id, 1 FROM inbox_messages WHERE consumer = ?1 AND tenant_id = g.value ->> 'tenant'
          AND {selective idempotency_key = g.value ->> 'key'})
    ORDER BY state = 'l', by_key DESC
    LIMIT 1)};
