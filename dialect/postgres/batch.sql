-- Statements that insert several inbox rows together, for PostgreSQL.

-- Inserts the inbox rows of several messages, skipping each message whose ID or idempotency key
-- already has a row. Returns one row: a JSON array of the inserted message IDs (NULL if there are
-- none), and the schemas in search_path.
--
-- Arguments:
--   $1  lock wait timeout, such as '5000ms'
--   $2  consumer
--   $3  JSON array of {n, id, tenant, key, digest}, where n is the message's position
--
-- Rows are inserted in order of n. The caller sorts the messages, so that two transactions with the same
-- messages cannot deadlock. The lock wait is limited in the same way as in insert_inbox_row in inbox.sql.
-- name: insert_inbox_rows
WITH {bound}, staged AS (
    INSERT INTO inbox_messages (consumer, message_id, tenant_id, idempotency_key, digest)
    SELECT $2, g.id, g.tenant, g.key, g.digest
    FROM bound, json_to_recordset($3::text::json) AS g(n bigint, id text, tenant text, key text, digest bigint)
    ORDER BY g.n
    ON CONFLICT DO NOTHING
    RETURNING message_id
)
SELECT (SELECT json_agg(message_id)::text FROM staged),
       concat(left(set_config('lock_timeout', (SELECT before FROM bound), true), 0), current_schemas(false)::text);

-- A cheaper insert_inbox_rows for messages without a tenant or idempotency key. If all rows were
-- inserted, the first column is 'all' instead of an array.
--
-- Arguments: $1 lock wait timeout, $2 consumer, $3 JSON array of message IDs in the order of insertion,
-- $4 the length of that array, $5 JSON array of their digests, with 0 for none.
-- name: insert_inbox_rows_keyless
WITH {bound}, staged AS (
    INSERT INTO inbox_messages (consumer, message_id, tenant_id, digest)
    SELECT $2, g.id, '', nullif(g.digest::bigint, 0)
    FROM bound, ROWS FROM (json_array_elements_text($3::text::json), json_array_elements_text($5::text::json)) AS g(id, digest)
    ON CONFLICT DO NOTHING
    RETURNING message_id
)
SELECT (SELECT CASE count(*) WHEN $4::int THEN 'all' ELSE json_agg(message_id)::text END FROM staged),
       concat(left(set_config('lock_timeout', (SELECT before FROM bound), true), 0), current_schemas(false)::text);

-- For each message that insert_inbox_rows skipped, returns n and the result of find_inbox_row. A message
-- whose row no longer exists is omitted.
--
-- Arguments: $1 consumer, $2 JSON array of {n, id, tenant, key}, where n is the message's position.
-- name: find_inbox_rows
SELECT g.n, found.state::text, found.message_id, found.tenant_id, found.idempotency_key, found.digest
FROM json_to_recordset($2::text::json) AS g(n bigint, id text, tenant text, key text) CROSS JOIN LATERAL (
    SELECT f.* FROM (
        SELECT state, message_id, tenant_id, idempotency_key, digest, false AS by_key FROM {row_by_id m.consumer = $1 AND m.message_id BETWEEN g.id AND g.id}
        UNION ALL
        SELECT state, message_id, tenant_id, idempotency_key, digest, true FROM {row_by_key m.consumer = $1 AND m.tenant_id = g.tenant AND m.idempotency_key BETWEEN g.key AND g.key}
    ) AS f
    ORDER BY f.state = 'l', f.by_key DESC
    LIMIT 1) AS found;

-- Looks up the records of a dead hook, with the arguments and results of find_inbox_rows.
--
-- Above Read Committed, the transaction's snapshot can lack a hook that has committed since. The
-- statement then returns only a row whose n is -1. It reads no table, because at Serializable that
-- read would conflict with the inserts of unrelated messages.
-- name: find_hook_records
SELECT g.n, found.state::text, found.message_id, found.tenant_id, found.idempotency_key, found.digest
FROM json_to_recordset($2::text::json) AS g(n bigint, id text, tenant text, key text) CROSS JOIN LATERAL (
    SELECT state, message_id, tenant_id, idempotency_key, digest FROM {row_by_id m.consumer = $1 AND m.message_id BETWEEN g.id AND g.id}
    UNION ALL
    SELECT state, message_id, tenant_id, idempotency_key, digest FROM {row_by_key m.consumer = $1 AND m.tenant_id = g.tenant AND m.idempotency_key BETWEEN g.key AND g.key}
    LIMIT 1) AS found
WHERE current_setting('transaction_isolation') = 'read committed'
UNION ALL
SELECT -1, NULL, NULL, NULL, NULL, NULL WHERE current_setting('transaction_isolation') <> 'read committed';

-- Makes any COMMIT of the current transaction fail until unblock_commit runs. This stops a handler from
-- committing a transaction that it shares with other messages.
--
-- At commit, PostgreSQL runs the query of every open WITH HOLD cursor. This query fails to cast its
-- text to an integer, so the text appears in the error that the handler receives. concat prevents
-- the planner from evaluating the cast earlier.
-- name: block_commit
DECLARE watermill_inbox_guard NO SCROLL CURSOR WITH HOLD FOR
SELECT concat('Other messages share this transaction: let the library commit it, or set Batch to 1')::int;

-- Allows a transaction that several messages share to commit again. It closes the cursor that block_commit
-- opened to make a handler's own COMMIT fail.
-- name: unblock_commit
CLOSE watermill_inbox_guard;
