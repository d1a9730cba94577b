-- Statements of consumers that have been given another name, for MySQL and MariaDB. What they take and return, says consumer.sql of
-- Postgres. The table names are the defaults; the library puts the configured ones in their place.

-- name: name_consumer
INSERT INTO inbox_messages (state, consumer, message_id) VALUES ('a', $1, $2) ON DUPLICATE KEY UPDATE consumer = $1;

-- part: since
(SELECT n.recorded_at FROM inbox_messages AS n WHERE n.consumer = $1 AND n.message_id = $2)

-- name: has_former
SELECT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = $3 AND m.message_id <> $2 AND m.state IN ('p', 'a') AND m.recorded_at < {since});

-- name: find_former
SELECT 1 FROM (
    SELECT state, recorded_at FROM inbox_messages WHERE consumer = $3 AND message_id = $4
    UNION ALL
    SELECT m.state, m.recorded_at FROM inbox_messages AS k STRAIGHT_JOIN inbox_messages AS m ON m.consumer = k.consumer AND m.message_id = k.owner
    WHERE k.consumer = $3 AND k.message_id = {key $5, 0x00, $6}
) AS m
WHERE m.state IN ('p', 'a') AND m.recorded_at < {since}
LIMIT 1;
