-- Statements that inspect the database's configuration, for PostgreSQL.

-- Whether c, a row of pg_class, is one of the library's tables, as resolved by the current search_path.
-- part: own_table
c.oid IN (to_regclass('inbox_messages'), to_regclass('inbox_stored'), to_regclass('inbox_failures'),
                to_regclass('outbox_messages'), to_regclass('inbox_schema'),
                to_regclass('inbox_schema_pauses'), to_regclass('inbox_schema_activity'), to_regclass('inbox_schema_attempts'),
                to_regclass('inbox_schema_routers'), to_regclass('inbox_stored_overruns'), to_regclass('inbox_schema_consumers'),
                to_regclass('outbox_messages_schedules'), to_regclass('outbox_messages_recurring'),
                to_regclass('inbox_stored_throttles'), to_regclass('inbox_stored_rates'));

-- Selects the OIDs of the library's tables, including those of the migration tool.
-- part: all_tables
SELECT c.oid FROM pg_catalog.pg_class AS c WHERE {own_table}
    UNION ALL
    SELECT c.oid FROM pg_catalog.pg_class AS v
    JOIN pg_catalog.pg_class AS c ON c.relnamespace = v.relnamespace AND c.relname IN ((v.relname || '_history')::name, (v.relname || '_lock')::name)
    WHERE v.oid = to_regclass('inbox_schema');

-- Returns the name and schema of each of the library's tables.
-- name: list_tables
SELECT c.relname::text, n.nspname::text
FROM pg_catalog.pg_class AS c JOIN pg_catalog.pg_namespace AS n ON n.oid = c.relnamespace
WHERE {own_table};

-- Returns the server's version text, by which the library recognizes unsupported engines. Those
-- engines must be able to run this statement. Citus is an extension, which version() does not show.
-- name: read_server_version
SELECT version() || CASE WHEN EXISTS (SELECT 1 FROM pg_catalog.pg_extension WHERE extname = 'citus') THEN ' with Citus' ELSE '' END;

-- Returns the names of up to five tables that Citus distributes, or an empty text. It runs only on Citus.
-- name: list_distributed_tables
SELECT coalesce(string_agg(name, ', ' ORDER BY name), '')
FROM (SELECT logicalrelid::text AS name FROM pg_dist_partition ORDER BY 1 LIMIT 5) AS distributed;

-- Returns a row for each of the library's tables on which row-level security restricts the role. The
-- columns are the quoted role, the quoted table, and the table's plain name.
--
-- A command is not restricted if a permissive policy has the condition true, and no restrictive policy
-- has another. The statement examines SELECT, and each other command that the role may run.
--
-- Unlike list_warnings, it reads only the catalog, because a policy can make a query of its table fail. It
-- omits partitions, whose policies do not apply to a query of the partitioned table.
-- name: list_row_security_tables
SELECT quote_ident(current_user), format('%I.%I', n.nspname, c.relname), c.relname::text
FROM pg_catalog.pg_class AS c JOIN pg_catalog.pg_namespace AS n ON n.oid = c.relnamespace
WHERE c.oid = ANY (ARRAY({all_tables})) AND row_security_active(c.oid) AND EXISTS (
    SELECT FROM (VALUES ('r', 'SELECT'), ('a', 'INSERT'), ('w', 'UPDATE'), ('d', 'DELETE')) AS command(code, privilege)
    WHERE (code = 'r' OR has_table_privilege(c.oid, privilege)) AND (
        SELECT bool_or(p.polpermissive AND coalesce(rows_if, code = 'a') AND (code IN ('r', 'd') OR coalesce(writes_if, rows_if)))
               AND NOT bool_or(NOT p.polpermissive AND (rows_if IS FALSE OR code IN ('a', 'w') AND writes_if IS FALSE))
        FROM pg_catalog.pg_policy AS p,
             LATERAL (SELECT pg_get_expr(p.polqual, p.polrelid) = 'true', pg_get_expr(p.polwithcheck, p.polrelid) = 'true') AS always(rows_if, writes_if)
        WHERE p.polrelid = c.oid AND p.polcmd::text IN ('*', code)
          AND EXISTS (SELECT FROM unnest(p.polroles) AS role WHERE CASE role WHEN 0 THEN true ELSE pg_has_role(role, 'USAGE') END)
    ) IS NOT TRUE)
ORDER BY n.nspname, c.relname;

-- Checks for known configuration problems. Returns one row for each setting that can lose or reject
-- messages. The columns are the check name, the cause and the remedy. The router logs these rows at
-- startup and rejects the check "durability". `watermill-inbox check` prints them.
--
-- It reads only the catalog, so that it works for a role that may use only the inbox or the outbox.
-- name: list_warnings
WITH own AS (
    SELECT c.oid, c.relkind, c.relpersistence, format('%I.%I', n.nspname, c.relname) AS name
    FROM pg_catalog.pg_class AS c JOIN pg_catalog.pg_namespace AS n ON n.oid = c.relnamespace
    WHERE c.oid IN (SELECT t.oid FROM unnest(ARRAY[to_regclass('inbox_messages'), to_regclass('inbox_stored'), to_regclass('inbox_failures'),
                                                   to_regclass('outbox_messages'), to_regclass('inbox_schema')]) AS t(oid)
                    UNION ALL
                    SELECT p.relid FROM unnest(ARRAY[to_regclass('inbox_messages'), to_regclass('inbox_stored'), to_regclass('inbox_failures'),
                                                     to_regclass('outbox_messages')]) AS t(oid), pg_partition_tree(t.oid) AS p)
)
SELECT 'durability',
       'synchronous_commit is off: a server crash can lose the committed work of messages that were already acked',
       CASE source WHEN 'client' THEN 'take synchronous_commit out of the connection string'
                   ELSE format('run: ALTER ROLE %I IN DATABASE %I SET synchronous_commit = on; the setting applies to new connections', session_user, current_database()) END
FROM pg_catalog.pg_settings WHERE name = 'synchronous_commit' AND setting = 'off'
UNION ALL
SELECT 'fsync', format('%s is off: an operating system crash or power failure can corrupt the database or lose committed transactions', name),
       format('set %s = on in postgresql.conf and reload the configuration', name)
FROM pg_catalog.pg_settings WHERE name IN ('fsync', 'full_page_writes') AND setting = 'off'
UNION ALL
SELECT 'durability', format('the table %s is unlogged: a server crash empties it, and it is not replicated to standbys', name),
       format('run: ALTER TABLE %s SET LOGGED', name)
FROM own WHERE relpersistence = 'u'
UNION ALL
SELECT 'keys', format('the table %s has no unique index on idempotency keys, so a message with a known key and a new ID is handled again', min(name)),
       'if a handler uses idempotency keys, create a unique index on (consumer, tenant_id, idempotency_key); a table that is partitioned by message ID cannot have it, so partition by consumer'
FROM own
WHERE relkind = 'r' AND coalesce(pg_partition_root(oid), oid) = to_regclass('inbox_messages') AND NOT EXISTS (
    SELECT FROM pg_catalog.pg_index AS i JOIN pg_catalog.pg_attribute AS a ON a.attrelid = i.indrelid AND a.attnum = ANY (i.indkey)
    WHERE i.indrelid = own.oid AND i.indisunique AND i.indisvalid AND a.attname = 'idempotency_key')
HAVING count(*) > 0
UNION ALL
SELECT 'encoding', format('the database encoding is %s: a message whose ID or metadata has characters outside this encoding cannot be stored', setting),
       'move to a database created with ENCODING ''UTF8'''
FROM pg_catalog.pg_settings WHERE name = 'server_encoding' AND setting NOT IN ('UTF8', 'SQL_ASCII')
UNION ALL
SELECT 'schema', format('%s schemas have a table %I: a transaction that changes search_path before any inbox statement has run can write to an outbox table that the forwarder does not read', count(*), c.relname),
       'set Schema in dialect.Names, or call UnitOfWork.KeepTables before changing search_path'
FROM pg_catalog.pg_class AS c
WHERE c.relkind IN ('r', 'p') AND c.relname = (SELECT t.relname FROM pg_catalog.pg_class AS t WHERE t.oid = to_regclass('outbox_messages'))
  AND has_schema_privilege(c.relnamespace, 'USAGE') AND has_table_privilege(c.oid, 'INSERT')
GROUP BY c.relname HAVING count(*) > 1;

-- Reports a sequence that is behind the highest seq value in its table. The columns are those of
-- list_warnings.
--
-- PostgreSQL reports no last value for a sequence that has not been used since it was created or
-- restarted, so the check calls nextval on such a sequence. It skips partitioned tables, which may
-- have no index for finding the highest seq quickly.
-- name: list_sequence_warnings
SELECT 'sequence', format('the sequence %s is behind the highest seq in its table, so inserting new messages can fail until the sequence catches up', q.name),
       format('as the owner of the sequence, run: SELECT setval(%L, %s)', q.name, q.greatest)
FROM (SELECT pg_get_serial_sequence('outbox_messages', 'seq') AS name, (SELECT max(seq) FROM outbox_messages) AS greatest
      WHERE EXISTS (SELECT FROM pg_catalog.pg_class WHERE oid = to_regclass('outbox_messages') AND relkind = 'r')
      UNION ALL SELECT pg_get_serial_sequence('inbox_stored', 'seq'), (SELECT max(seq) FROM inbox_stored)
      WHERE EXISTS (SELECT FROM pg_catalog.pg_class WHERE oid = to_regclass('inbox_stored') AND relkind = 'r')) AS q
WHERE CASE WHEN q.greatest > 0 AND {may_use_sequence q.name} AND NOT pg_is_in_recovery()
      THEN coalesce(pg_sequence_last_value(q.name::regclass), nextval(q.name::regclass)) < q.greatest END;

-- Returns one row for each setting that deserves attention but may be intentional. The columns are
-- the check name, the cause and the remedy. `watermill-inbox check` prints these rows, and the
-- router does not log them.
--
-- The access check includes partitions, the migration tool's tables and privileges on single columns.
-- name: list_notices
WITH own AS ({all_tables})
SELECT 'access', format('in addition to the table owner and this role, %s may read messages or other data in the library''s tables, or write to them', string_agg(DISTINCT a.name, ', ' ORDER BY a.name)),
       format('the service''s role needs this access; to remove it from the others, omit that role and run as the table owner: REVOKE ALL ON %s FROM %s', string_agg(DISTINCT a.tab, ', ' ORDER BY a.tab), string_agg(DISTINCT a.name, ', ' ORDER BY a.name))
FROM (SELECT format('%I.%I', n.nspname, c.relname) AS tab, CASE g.grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(g.grantee)) END AS name
      FROM pg_catalog.pg_class AS c JOIN pg_catalog.pg_namespace AS n ON n.oid = c.relnamespace,
           LATERAL (SELECT c.relacl UNION ALL SELECT attacl FROM pg_catalog.pg_attribute WHERE attrelid = c.oid AND NOT attisdropped) AS l(acl), aclexplode(l.acl) AS g
      WHERE c.oid = ANY (ARRAY(SELECT oid FROM own UNION SELECT p.relid FROM own, pg_partition_tree(own.oid) AS p))
        AND g.grantee <> c.relowner AND (g.grantee = 0 OR pg_get_userbyid(g.grantee) NOT IN (current_user, session_user))) AS a
HAVING count(*) > 0
UNION ALL
SELECT 'search path', format('the schemas %s in search_path each have a table %I; only the first is used', string_agg(quote_ident(n.nspname), ' and ' ORDER BY array_position(current_schemas(false), n.nspname)), c.relname),
       'specify the schema with dialect.Names in the service and with --schema in this command'
FROM pg_catalog.pg_class AS c JOIN pg_catalog.pg_namespace AS n ON n.oid = c.relnamespace
WHERE n.nspname = ANY (current_schemas(false)) AND c.relkind IN ('r', 'p')
  AND c.relname IN (SELECT t.relname FROM pg_catalog.pg_class AS t WHERE t.oid IN (to_regclass('inbox_messages'), to_regclass('outbox_messages')))
GROUP BY c.relname HAVING count(*) > 1
UNION ALL
SELECT 'time-outs', format('%s is %s: if a handler exceeds this timeout, its transaction is rolled back and its message is handled again', name, current_setting(name)),
       'make sure that every handler takes less time than this timeout, or raise the timeout for the service''s role'
FROM pg_catalog.pg_settings
WHERE name IN ('statement_timeout', 'idle_in_transaction_session_timeout', 'transaction_timeout') AND setting::bigint BETWEEN 1 AND 30000;

-- Returns the isolation level of the current transaction.
-- name: read_isolation_level
SELECT current_setting('transaction_isolation');
