-- Statements for renamed consumers, for SQLite. They let a consumer recognize the messages that it
-- processed or accepted under its former name.

-- Reports whether a renamed consumer may have processed or accepted inbox rows under its former
-- name. Only rows that are older than the rename marker count.
--
-- Another service can have millions of later rows under that name, and no index orders them by age.
-- The statement therefore reads at most 10 rows, and returns true if there may be more.
--
-- Arguments: ?1 consumer, ?2 message ID of the rename marker, ?3 former name.
-- name: has_rows_of_former_name
SELECT count(*) = 10 OR count(*) FILTER (WHERE m.message_id <> ?2 AND m.state IN ('p', 'a') AND coalesce(
    m.recorded_at < (SELECT n.recorded_at FROM inbox_messages AS n WHERE n.consumer = ?1 AND n.message_id = ?2), true)) > 0
FROM (SELECT message_id, state, recorded_at FROM inbox_messages WHERE consumer = ?3 ORDER BY message_id LIMIT 10) AS m;

-- Like find_inbox_row, for a message that was processed or accepted under the consumer's former
-- name. Only inbox rows from before the rename count, because another
-- service may still use the former name. The time of the rename is that of the rename marker.
--
-- Arguments:
--   ?1  consumer
--   ?2  message ID of the rename marker
--   ?3  former name
--   ?4  message ID
--   ?5  tenant
--   ?6  idempotency key or NULL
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
