-- Statements for renamed consumers, for SQLite.
-- The contracts are in ../postgres/consumer.sql.

-- name: has_rows_of_former_name
SELECT count(*) = 10 OR count(*) FILTER (WHERE m.message_id <> ?2 AND m.state IN ('p', 'a') AND coalesce(
    m.recorded_at < (SELECT n.recorded_at FROM inbox_messages AS n WHERE n.consumer = ?1 AND n.message_id = ?2), true)) > 0
FROM (SELECT message_id, state, recorded_at FROM inbox_messages WHERE consumer = ?3 ORDER BY message_id LIMIT 10) AS m;

-- name: find_row_of_former_name
SELECT m.state, m.message_id, m.tenant_id, m.idempotency_key, m.digest FROM (
    SELECT state, message_id, tenant_id, idempotency_key, digest, recorded_at, 0 AS by_key FROM inbox_messages WHERE consumer = ?3 AND {selective message_id = ?4}
    UNION ALL
    SELECT state, message_id, tenant_id, idempotency_key, digest, recorded_at, 1 FROM inbox_messages WHERE consumer = ?3 AND tenant_id = ?5 AND {selective idempotency_key = ?6}
) AS m
WHERE m.state IN ('p', 'a')
  AND m.recorded_at < (SELECT n.recorded_at FROM inbox_messages AS n WHERE n.consumer = ?1 AND n.message_id = ?2)
ORDER BY m.by_key DESC
LIMIT 1;
