-- Statements of package ignored, for the messages that a cqrs processor has ignored, for PostgreSQL.
--
-- They run in the handler's transaction.
--
-- All take the same arguments: $1 consumer, $2 JSON array of {id, seq}. seq is the row number of a
-- message that Accept stored, and 0 for any other message.

-- Returns the failure counts and the unfinished or dead rows that have the IDs of the messages. It
-- locks nothing.
--
-- Columns: the message's position, which starts at 1, must_run, and the state of the row, or
-- 'counted' for a failure count. A row's queue name, tenant and digest follow. If it has no digest,
-- its payload and metadata follow too.
-- name: read_history
{history};

-- part: history
SELECT g.n, counted.must_run, 'counted', '', '', NULL::bigint, NULL::bytea, NULL::text
FROM {ignored}, LATERAL (
    SELECT f.must_run FROM inbox_failures AS f, {by_index}
    WHERE f.consumer = $1::text AND f.message_id BETWEEN g.id AND g.id ORDER BY f.message_id LIMIT 1) AS counted
UNION ALL
SELECT g.n, stored.must_run, stored.state::text, stored.consumer, stored.tenant_id, stored.digest,
       CASE WHEN stored.digest IS NULL THEN stored.payload END, CASE WHEN stored.digest IS NULL THEN stored.metadata::text END
FROM (VALUES ($1::text), ({retry_queue $1::text})) AS q(name), {ignored},
     LATERAL {stored_by_id s.consumer = q.name AND s.message_id BETWEEN g.id AND g.id}
WHERE stored.state IN ('accepted', 'leased', 'dead')

-- part: ignored
ROWS FROM (json_to_recordset($2::text::json) AS (id text, seq bigint)) WITH ORDINALITY AS g(id, seq, n)

-- Like read_history, but also deletes the rows of inbox_messages and inbox_stored that the
-- transaction has marked as processed for the messages. It runs after use_indexes.
-- name: drop_ignored
WITH listed AS MATERIALIZED (
    SELECT $1::text AS consumer, g.id, g.seq FROM {ignored}
), inbox_rows AS (
    DELETE FROM inbox_messages AS m USING listed
    WHERE m.consumer = ANY (ARRAY[listed.consumer]) AND m.message_id = listed.id AND (m.state = 'p') IS TRUE
), stored_rows AS (
    DELETE FROM inbox_stored AS o
    WHERE o.seq = ANY (ARRAY(SELECT seq FROM listed WHERE seq > 0)) AND (o.state = 'processed') IS TRUE
)
{history};
