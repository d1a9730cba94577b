-- Statements for hook records, for MySQL and MariaDB.
-- The contracts are in ../postgres/hook_records.sql.

-- name: read_hook_records
SELECT g.n, m.hook_skipped IS NOT TRUE, m.had_success IS TRUE FROM {hook_messages}
STRAIGHT_JOIN inbox_messages AS m FORCE INDEX (PRIMARY) ON m.consumer = g.hook AND m.message_id = g.id
UNION ALL
SELECT g.n, FALSE, TRUE FROM {hook_messages}
STRAIGHT_JOIN inbox_failures AS f FORCE INDEX (PRIMARY) ON f.consumer = g.consumer AND f.message_id = g.id
WHERE f.had_success;

-- part: hook_messages
JSON_TABLE($1, '$[*]' COLUMNS (n BIGINT PATH '$.n', consumer VARBINARY(255) PATH '$.consumer',
                               hook VARBINARY(255) PATH '$.hook', id VARBINARY(255) PATH '$.id')) AS g

-- name: mark_hook_record
UPDATE inbox_messages SET had_success = $3, hook_skipped = hook_skipped IS TRUE OR $4
WHERE consumer = $1 AND message_id = $2;
