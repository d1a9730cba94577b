-- Statements for hook records, for SQLite.
-- The contracts are in ../postgres/hook_records.sql.

-- name: read_hook_records
SELECT g.value ->> 'n', m.hook_skipped IS NOT TRUE, m.had_success IS TRUE FROM json_each(?1) AS g
CROSS JOIN inbox_messages AS m ON m.consumer = g.value ->> 'hook' AND {selective m.message_id = g.value ->> 'id'}
UNION ALL
SELECT g.value ->> 'n', 0, 1 FROM json_each(?1) AS g
CROSS JOIN inbox_failures AS f ON f.consumer = g.value ->> 'consumer' AND {selective f.message_id = g.value ->> 'id'}
WHERE f.had_success;

-- name: mark_hook_record
UPDATE inbox_messages SET had_success = ?3, hook_skipped = hook_skipped IS TRUE OR ?4
WHERE consumer = ?1 AND message_id = ?2;
