-- Statements for hook records, for PostgreSQL. A hook record is an inbox row under the consumer name of a
-- dead hook. It shows that the hook has committed for a message, or that the message's leased handler has
-- succeeded.

-- Returns what is stored about the listed messages. Columns: n, whether the dead hook has committed, and
-- whether the handler has succeeded. A message has up to two rows: one for its hook record, and one if an
-- earlier release has stored a success in its failure record.
--
-- Arguments: $1 JSON array of {n, consumer, hook, id}. hook is the consumer name of the dead hook.
-- name: read_hook_records
WITH listed AS MATERIALIZED (
    SELECT * FROM json_to_recordset($1::text::json) AS g(n bigint, consumer text, hook text, id text)
)
SELECT g.n, found.hook_skipped IS NOT TRUE, found.had_success IS TRUE FROM listed AS g CROSS JOIN LATERAL (
    SELECT m.hook_skipped, m.had_success FROM inbox_messages AS m, {by_index}
    WHERE m.consumer = g.hook AND m.message_id BETWEEN g.id AND g.id ORDER BY m.message_id LIMIT 1) AS found
UNION ALL
SELECT g.n, false, true FROM listed AS g CROSS JOIN LATERAL (
    SELECT f.had_success FROM inbox_failures AS f, {by_index}
    WHERE f.consumer = g.consumer AND f.message_id BETWEEN g.id AND g.id ORDER BY f.message_id LIMIT 1) AS found
WHERE found.had_success;

-- Sets or clears had_success in a hook record.
--
-- Arguments: $1 consumer name of the dead hook, $2 message ID, $3 had_success, $4 whether to set
-- hook_skipped too.
-- name: mark_hook_record
UPDATE inbox_messages SET had_success = $3::boolean, hook_skipped = hook_skipped IS TRUE OR $4::boolean
WHERE consumer = $1 AND message_id = $2;
