-- Statements for renamed consumers, for PostgreSQL. They let a consumer recognize the messages that
-- it processed or accepted under its former name.
--
-- Both need the rename marker, an inbox row in which an earlier release has recorded the time of the
-- rename. Its state is 'a' (accepted), because the purge deletes only processed rows.

-- Reports whether a renamed consumer may have processed or accepted inbox rows under its former
-- name. Only rows that are older than the rename marker count.
--
-- Another service can have millions of later rows under that name, and no index orders them by age.
-- The statement therefore reads at most 10 rows, and returns true if there may be more.
--
-- Arguments: $1 consumer, $2 message ID of the rename marker, $3 former name.
-- name: has_rows_of_former_name
SELECT count(*) = 10 OR count(*) FILTER (WHERE m.message_id <> $2::text AND m.state IN ('p', 'a') AND coalesce(
    m.recorded_at < (SELECT n.recorded_at FROM inbox_messages AS n WHERE n.consumer = $1::text AND n.message_id = $2::text), true)) > 0
FROM (SELECT message_id, state, recorded_at FROM inbox_messages WHERE consumer = $3::text ORDER BY message_id LIMIT 10) AS m;

-- Like find_inbox_row, for a message that was processed or accepted under the consumer's former
-- name. Only inbox rows from before the rename count, because another
-- service may still use the former name. The time of the rename is that of the rename marker.
--
-- Arguments:
--   $1  consumer
--   $2  message ID of the rename marker
--   $3  former name
--   $4  message ID
--   $5  tenant
--   $6  idempotency key or NULL
-- name: find_row_of_former_name
SELECT m.state::text, m.message_id, m.tenant_id, m.idempotency_key, m.digest FROM (
    SELECT state, message_id, tenant_id, idempotency_key, digest, recorded_at, 0 AS by_key FROM {row_by_id m.consumer = $3::text AND m.message_id BETWEEN $4::text AND $4::text}
    UNION ALL
    SELECT state, message_id, tenant_id, idempotency_key, digest, recorded_at, 1 FROM {row_by_key m.consumer = $3::text AND m.tenant_id = $5::text AND m.idempotency_key BETWEEN $6::text AND $6::text}
) AS m
WHERE m.state IN ('p', 'a')
  AND m.recorded_at < (SELECT recorded_at FROM {row_by_id m.consumer = $1::text AND m.message_id BETWEEN $2::text AND $2::text})
ORDER BY m.by_key DESC
LIMIT 1;
