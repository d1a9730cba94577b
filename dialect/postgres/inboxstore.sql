-- Statements with which package inboxstore checks the database at startup, for PostgreSQL.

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
