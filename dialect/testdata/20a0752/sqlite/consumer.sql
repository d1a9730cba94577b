-- Statements of consumers that have been given another name, for SQLite. The table names are the defaults; the library
-- puts the configured ones in their place.

-- Remembers since when a consumer has its name, in a row that is never purged. ?1 consumer, ?2 the row's message id.
-- name: name_consumer
INSERT INTO inbox_messages (state, consumer, message_id) VALUES ('a', ?1, ?2) ON CONFLICT DO NOTHING;

-- Whether the consumer has taken anything under its former name. ?1 consumer, ?2 message id of the row above, ?3 former name.
-- name: has_former
SELECT EXISTS (
    SELECT 1 FROM inbox_messages AS m WHERE m.consumer = ?3 AND m.state IN ('p', 'a')
    AND m.recorded_at < (SELECT n.recorded_at FROM inbox_messages AS n WHERE n.consumer = ?1 AND n.message_id = ?2));

-- Whether it has taken a message under that name, which another service may go on to use. ?4 message id, ?5 tenant,
-- ?6 idempotency key or NULL.
-- name: find_former
SELECT 1 FROM (
    SELECT state, recorded_at FROM inbox_messages WHERE consumer = ?3 AND message_id = ?4
    UNION ALL
    SELECT state, recorded_at FROM inbox_messages WHERE consumer = ?3 AND tenant_id = ?5 AND idempotency_key = ?6
) AS m
WHERE m.state IN ('p', 'a')
  AND m.recorded_at < (SELECT n.recorded_at FROM inbox_messages AS n WHERE n.consumer = ?1 AND n.message_id = ?2)
LIMIT 1;
