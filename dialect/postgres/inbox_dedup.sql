-- Statements of package dedup, which deduplicates messages, for PostgreSQL.
--
-- An inbox row is the deduplication record of a message in inbox_messages. Its state is 'p' (processed),
-- 'a' (accepted and not yet processed) or 'l' (being handled under a lease).
--
-- Every statement converts a digest with CAST. Some drivers write arguments into the SQL text, where
-- the operator :: would apply before the minus sign, and overflow for the lowest digest.
--
-- tenant_id scopes the idempotency key: each tenant may use a key once. It does not indicate which tenant
-- owns the row.

-- Inserts the inbox row of a message, unless the consumer already has a row with the same message
-- ID or idempotency key. The first result column is 'fresh' if the row was inserted. Otherwise it
-- is the state of the row with the same message ID, or NULL if the statement's snapshot has no such
-- row, or if that row may be another message. The second column lists the schemas in search_path, so
-- that the library still finds its tables if the handler changes that setting.
--
-- Arguments:
--   $1  lock wait timeout, such as '5000ms'
--   $2  consumer
--   $3  message ID
--   $4  tenant
--   $5  idempotency key or NULL
--   $6  digest or NULL
--
-- A concurrent delivery of the same message waits on the unique index until the first delivery's
-- transaction ends. The server's lock_timeout limits the wait, because canceling the client's
-- context would close the connection and abort the caller's transaction. The statement restores
-- lock_timeout when it ends, so the handler's setting is unaffected.
--
-- ON CONFLICT has no target, so it covers both unique indexes and a conflict never aborts the
-- transaction. The lookup omits row_by_id, whose extra subquery would be set up for every new message.
-- name: insert_inbox_row
WITH {bound}, staged AS (
    INSERT INTO inbox_messages (consumer, message_id, tenant_id, idempotency_key, digest)
    SELECT $2, $3, $4, $5, CAST($6 AS bigint) FROM bound
    ON CONFLICT DO NOTHING
    RETURNING 1
)
SELECT CASE WHEN EXISTS (SELECT FROM staged) THEN 'fresh'
            ELSE (SELECT CASE WHEN {same_message g} THEN m.state::text END
                  FROM inbox_messages AS m, {by_index}, (SELECT $4::text AS tenant_id, $5::text AS idempotency_key, CAST($6 AS bigint) AS digest) AS g
                  WHERE m.consumer = $2 AND m.message_id BETWEEN $3 AND $3 ORDER BY m.message_id LIMIT 1) END,
       CASE WHEN set_config('lock_timeout', before, true) IS NOT NULL THEN current_schemas(false)::text END
FROM bound;

-- Returns the state, message ID, tenant, idempotency key and digest of the inbox row that has the given
-- message ID or idempotency key. If two rows match, a row that is not leased is preferred, because the
-- handler of a leased row may still fail. After that, the row with the idempotency key is preferred.
--
-- Arguments: $1 consumer, $2 message ID, $3 tenant, $4 idempotency key or NULL.
--
-- The library runs this lookup when insert_inbox_row could neither insert the inbox row nor see the
-- conflicting row. That happens if the conflicting row was committed while insert_inbox_row waited for it,
-- if it has the same idempotency key but a different message ID, or if it may be another message.
-- name: find_inbox_row
SELECT state::text, message_id, tenant_id, idempotency_key, digest FROM (
    SELECT state, message_id, tenant_id, idempotency_key, digest, false AS by_key FROM {row_by_id m.consumer = $1 AND m.message_id BETWEEN $2 AND $2}
    UNION ALL
    SELECT state, message_id, tenant_id, idempotency_key, digest, true FROM {row_by_key m.consumer = $1 AND m.tenant_id = $3 AND m.idempotency_key BETWEEN $4 AND $4}
) AS found
ORDER BY state = 'l', by_key DESC
LIMIT 1;

-- Returns the state of a message's inbox row, or no row if there is none.
--
-- Arguments: $1 consumer, $2 message ID.
-- name: read_inbox_state
SELECT state::text FROM {row_by_id m.consumer = $1 AND m.message_id BETWEEN $2 AND $2};

-- Returns the sequence number, payload, metadata, tenant, idempotency key and digest of a dead message.
--
-- Arguments: $1 consumer, $2 message ID of the row.
-- name: find_dead_letter
SELECT seq, payload, metadata, tenant_id, idempotency_key, digest
FROM (SELECT s.* FROM inbox_stored AS s, {by_index} WHERE s.consumer = $1::text AND s.message_id BETWEEN $2::text AND $2::text ORDER BY s.message_id LIMIT 1) AS by_id
WHERE state = 'dead';

-- Returns a row if the consumer has an inbox row with both a tenant and an idempotency key.
--
-- Arguments: $1 consumer.
-- name: has_tenant_keys
SELECT 1 FROM inbox_messages AS m, {by_index}
WHERE m.consumer = $1 AND m.tenant_id > '' AND m.idempotency_key IS NOT NULL
ORDER BY m.tenant_id, m.idempotency_key LIMIT 1;

-- Deletes a message's inbox row, so that later deliveries are not treated as duplicates. Usually
-- insert_inbox_row inserted that row earlier in the same transaction.
--
-- Arguments: $1 consumer, $2 message ID.
-- name: delete_inbox_row
DELETE FROM inbox_messages WHERE consumer = $1 AND message_id = $2;

-- Marks a message's inbox row as processed and ends its lease. It affects no row if the state has
-- changed.
--
-- Arguments: $1 consumer, $2 message ID, $3 expected state, $4 record time, $5 digest for a row
-- that has none, or NULL.
-- name: set_inbox_row_processed
UPDATE inbox_messages SET state = 'p', receipt = NULL, lease_until = NULL, recorded_at = 'epoch'::timestamptz + $4::bigint * interval '1 microsecond',
    digest = coalesce(digest, CAST($5 AS bigint))
WHERE consumer = $1::text AND message_id = $2::text AND state::text = $3::text;

-- Deletes inbox rows whose lease has expired and that have the given message ID or idempotency key,
-- so that the message can be handled again. Returns the number of deleted rows, the microseconds
-- that remain of an unexpired lease (0 if there is none), and the restored lock_timeout.
--
-- Arguments:
--   $1  lock wait timeout, such as '5000ms'
--   $2  consumer
--   $3  message ID
--   $4  tenant
--   $5  idempotency key or NULL
--
-- The expired row may belong to another message with the same idempotency key. It is deleted too, because
-- it would otherwise block this message until the other message is redelivered. The lock wait is limited
-- in the same way as in insert_inbox_row.
-- name: delete_expired_leases
WITH {bound}, same AS MATERIALIZED (
    SELECT consumer, message_id, state, lease_until FROM {row_by_id m.consumer = $2::text AND m.message_id BETWEEN $3::text AND $3::text}
    UNION ALL
    SELECT consumer, message_id, state, lease_until
    FROM {row_by_key m.consumer = $2::text AND m.tenant_id = $4::text AND m.idempotency_key BETWEEN $5::text AND $5::text}
), expired AS (
    DELETE FROM inbox_messages AS i USING bound, same
    WHERE i.consumer = ANY (ARRAY[same.consumer]) AND i.message_id = same.message_id
      AND i.state = 'l' AND (i.lease_until >= clock_timestamp()) IS NOT TRUE
    RETURNING 1
)
SELECT (SELECT count(*) FROM expired),
       (SELECT coalesce(max(greatest(0, (extract(epoch FROM lease_until - clock_timestamp()) * 1000000)::bigint)), 0) FROM same WHERE state = 'l'),
       set_config('lock_timeout', (SELECT before FROM bound), true);

-- Returns a row if a message that was claimed from a retry queue still has that lease. Otherwise the
-- library skips the retry. Another delivery may have taken over and made the message dead. It may also
-- have processed the message, and a purge may then have deleted both the retry and the deduplication
-- record. The check runs after insert_inbox_row has inserted a new inbox row.
--
-- Arguments: $1 consumer, $2 message ID, $3 sequence number, $4 lease token.
--
-- At Repeatable Read and Serializable, a snapshot taken before the purge still shows the deleted retry.
-- The statement therefore also counts the message's inbox rows. Such a snapshot shows two: the purged row
-- and the row that insert_inbox_row inserted. The statement then returns no row. This check misses the
-- purge only if the snapshot predates the purged inbox row, which requires a transaction that has been
-- open for longer than the retention.
--
-- At Serializable, counting the inbox rows would cause serialization failures with concurrent
-- deliveries. The count is therefore skipped if the retry's row version has not been updated or
-- deleted, which means that xmax is 0 or equals xmin. A claim or renewal locks the row before
-- updating it, which leaves xmax = xmin on the new version.
-- name: is_retry_leased
SELECT 1 FROM (SELECT o.message_id, o.lease_token, o.xmax = '0'::xid OR o.xmax = o.xmin AS unchanged FROM inbox_stored AS o, {by_index}
               WHERE o.seq BETWEEN $3::bigint AND $3::bigint ORDER BY o.seq LIMIT 1) AS retry
WHERE message_id = $2::text AND lease_token = $4::text AND CASE WHEN unchanged THEN true ELSE (
    SELECT count(*) FROM (SELECT FROM inbox_messages, {by_index}
                          WHERE consumer = $1::text AND message_id BETWEEN $2::text AND $2::text ORDER BY message_id LIMIT 2) AS m) = 1 END;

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
-- messages cannot deadlock. The lock wait is limited in the same way as in insert_inbox_row.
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

-- Returns what is stored about the listed messages. Columns: n, whether the dead hook has committed, and
-- whether the handler has succeeded. A message has up to two rows: one for its hook record, and one if an
-- earlier release has stored a success in its failure record.
--
-- Arguments: $1 JSON array of {n, consumer, hook, id}. hook is the consumer name of the dead hook.
--
-- inbox_hookrecord.sql explains hook records.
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

-- The next statements mark a message of the durable inbox (stored by Accept, then leased by a subscriber)
-- as processed. The lease token acts as a fencing token: a process that has lost its lease cannot change
-- the message.

-- Runs before mark_processed, and does the work of use_indexes while the tables are small; see while_small
-- in planner.sql.
-- name: use_indexes_to_mark_processed
{while_small 48, ARRAY['inbox_messages', 'inbox_stored']};

-- Like use_indexes_to_mark_processed, before mark_processed_one.
-- name: use_indexes_to_mark_processed_one
{while_small 10, ARRAY['inbox_messages', 'inbox_stored']};

-- Marks accepted messages as processed, if their lease tokens are still current. It updates both
-- inbox_stored and inbox_messages. Returns one text value per marked message: its sequence number, a
-- space, and the schemas in search_path (see insert_inbox_row).
--
-- Arguments: $1 JSON array of {seq, lease_token}.
--
-- This is the first statement of the handler's transaction, so a process whose lease has been taken
-- over cannot commit the handler's writes. The rows stay locked until the transaction ends, and
-- claims skip locked rows. The condition seq = ANY (ARRAY(…)) makes the planner use the primary
-- key; see complete_claims in outbox.sql.
-- name: mark_processed
WITH g AS MATERIALIZED (
    SELECT * FROM json_to_recordset($1::text::json) AS l(seq bigint, lease_token text)
), handled AS (
    UPDATE inbox_stored AS o
    SET state = 'processed', finished_at = now(), lease_token = NULL, lease_owner = NULL, lease_until = NULL,
        expired_leases = NULL, first_expired_at = NULL, last_expired_at = NULL
    FROM g
    WHERE o.seq = ANY (ARRAY(SELECT seq FROM g)) AND o.seq = g.seq AND o.lease_token = g.lease_token AND o.state = 'leased'
    RETURNING o.seq, o.consumer, o.message_id
), settled AS (
    UPDATE inbox_messages AS m
    SET state = 'p', recorded_at = now()
    FROM handled AS h
    WHERE m.consumer = ANY (ARRAY[h.consumer]) AND m.message_id = h.message_id AND m.state = 'a'
)
SELECT concat_ws(' ', seq, current_schemas(false)::text) FROM handled;

-- Marks a single message as processed, with the same behavior and result as mark_processed. It takes less
-- server time, because it parses no JSON and needs no join for the lease token.
--
-- Arguments: $1 sequence number, $2 lease token.
-- name: mark_processed_one
{mark_one};

-- Like mark_processed_one. If it returns a row, it has also done the work of restore_settings in planner.sql,
-- whose argument is $3.
-- name: mark_processed_one_restoring
{mark_one}, string_to_array($3::text, ' ') AS s
WHERE concat(set_config('jit', s[1], true), set_config('plan_cache_mode', s[2], true), set_config('enable_seqscan', s[3], true),
             set_config('enable_bitmapscan', s[4], true), set_config('enable_sort', s[5], true),
             set_config('max_parallel_workers_per_gather', s[6], true)) <> '';

-- part: mark_one
WITH handled AS (
    UPDATE inbox_stored
    SET state = 'processed', finished_at = now(), lease_token = NULL, lease_owner = NULL, lease_until = NULL,
        expired_leases = NULL, first_expired_at = NULL, last_expired_at = NULL
    WHERE seq = $1::bigint AND lease_token = $2::text AND state = 'leased'
    RETURNING seq, consumer, message_id
), settled AS (
    UPDATE inbox_messages
    SET state = 'p', recorded_at = now()
    WHERE consumer = (SELECT consumer FROM handled) AND message_id = (SELECT message_id FROM handled) AND state = 'a'
)
SELECT concat_ws(' ', seq, current_schemas(false)::text) FROM handled

-- The next two statements let a renamed consumer recognize the messages that it processed or accepted
-- under its former name.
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
