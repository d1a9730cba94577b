-- Inbox statements for PostgreSQL: deduplication, retention and startup checks. The library
-- replaces the default table names with the configured ones.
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

-- Returns the isolation level of the current transaction.
-- name: read_isolation_level
SELECT current_setting('transaction_isolation');

-- Checks inbox_messages for harmful schema changes: a missing unique index on the message ID, and
-- idempotency keys that are unique only within a partition. Returns one row per problem, with its
-- description and remedy. Users typically make these changes when they partition the table.
-- name: list_index_problems
SELECT format('%s has no unique index on (consumer, message_id), so redelivered messages would be handled again; restore the primary key, and if the table is partitioned, partition it by consumer, not by time', c.oid::regclass)
FROM pg_catalog.pg_class AS c
WHERE c.oid = to_regclass('inbox_messages') AND c.relkind IN ('r', 'p') AND NOT EXISTS (
    SELECT FROM pg_catalog.pg_index AS i
    WHERE i.indrelid = c.oid AND i.indisunique AND i.indisvalid AND i.indpred IS NULL AND i.indexprs IS NULL
      AND NOT EXISTS (SELECT FROM generate_series(0, i.indnkeyatts - 1) AS k
                      JOIN pg_catalog.pg_attribute AS a ON a.attrelid = c.oid AND a.attnum = i.indkey[k]
                      WHERE a.attname NOT IN ('consumer', 'message_id', 'tenant_id')))
UNION ALL
SELECT format('%s is partitioned by %s, so its indexes cannot make idempotency keys unique, and a message with a known key would be handled again; partition it by consumer, or, if no handler uses idempotency keys, drop the index %s and those like it',
              p.partrelid::regclass, pg_get_partkeydef(p.partrelid), min(i.indexrelid::regclass::text))
FROM pg_partition_tree(to_regclass('inbox_messages')) AS t JOIN pg_catalog.pg_partitioned_table AS p ON p.partrelid = t.relid,
     pg_partition_tree(p.partrelid) AS leaf JOIN pg_catalog.pg_index AS i ON i.indrelid = leaf.relid AND i.indisunique
     JOIN pg_catalog.pg_attribute AS k ON k.attrelid = i.indrelid AND k.attnum = ANY (i.indkey) AND k.attname = 'idempotency_key'
WHERE EXISTS (SELECT FROM pg_catalog.pg_attribute AS a
              WHERE a.attrelid = p.partrelid AND a.attnum = ANY (p.partattrs) AND a.attname NOT IN ('consumer', 'tenant_id', 'idempotency_key'))
GROUP BY p.partrelid;

-- Like list_index_problems, for a trigger that can redirect new rows to child tables. The problem applies
-- only if has_own_rows returns false.
--
-- tgtype & 7 = 7 matches a BEFORE INSERT … FOR EACH ROW trigger; see pg_trigger.h.
-- name: find_redirecting_trigger
SELECT format('%s has a trigger, %I, that redirects new rows to child tables, so every message would be treated as a duplicate; use PARTITION BY instead of inheritance', c.oid::regclass, t.tgname)
FROM pg_catalog.pg_class AS c JOIN pg_catalog.pg_trigger AS t ON t.tgrelid = c.oid
WHERE c.oid = to_regclass('inbox_messages') AND c.relkind = 'r' AND t.tgenabled <> 'D'
  AND t.tgtype & 7 = 7
  AND EXISTS (SELECT FROM pg_catalog.pg_inherits AS h WHERE h.inhparent = c.oid)
  AND (SELECT p.prosrc FROM pg_catalog.pg_proc AS p WHERE p.oid = t.tgfoid) ~* 'return\s+null';

-- Reports whether inbox_messages has a row outside its child tables. This is a separate statement,
-- because Citus 13.2 can crash on a query that reads both the catalog and a distributed table.
-- name: has_own_rows
SELECT EXISTS (SELECT FROM ONLY inbox_messages);
