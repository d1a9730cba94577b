-- Statements for renamed consumers, for MySQL and MariaDB.
-- The contracts are in ../postgres/consumer.sql.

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
