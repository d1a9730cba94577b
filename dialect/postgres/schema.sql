-- Statements that check the library's tables at startup, for PostgreSQL.

-- Returns the schema version, or NULL if none is stored.
-- name: read_schema_version
SELECT max(version) FROM inbox_schema;

-- Returns facts about the library's tables. It reads only the catalog, so it needs no privileges. Each
-- row has a table's name without its schema, the kind of the fact, and a value. The kinds are:
--   role           the quoted role; the table's name is empty
--   schema         the table's quoted schema; a table without this fact does not exist
--   column         a column of the table
--   privilege      SELECT, INSERT, UPDATE or DELETE, if the role has it on the table
--   missing index  a required index that is missing or invalid, on the table or on one of its partitions
--   SELECT, INSERT or UPDATE
--                  a missing privilege on another object, which that command needs on the table
--
-- An index is recognized as in indexes.sql.
-- name: inspect_tables
WITH RECURSIVE own AS MATERIALIZED (
    SELECT c.oid, c.relname::text COLLATE "default" AS name, w.indexes, n.oid AS schema_oid, quote_ident(n.nspname) COLLATE "default" AS schema
    FROM (VALUES ('inbox_messages', ARRAY['inbox_messages_handled']),
                 ('inbox_stored', ARRAY['inbox_stored_keyed', 'inbox_stored_failed', 'inbox_stored_failed_key',
                                        'inbox_stored_finished', 'inbox_stored_lapsed']),
                 ('outbox_messages', ARRAY['outbox_messages_keyed', 'outbox_messages_topic', 'outbox_messages_listed',
                                           'outbox_messages_finished', 'outbox_messages_outage']),
                 ('inbox_failures', NULL), ('inbox_stored_overruns', NULL), ('inbox_stored_throttles', NULL), ('inbox_stored_rates', NULL),
                 ('outbox_messages_schedules', NULL), ('outbox_messages_recurring', NULL), ('inbox_schema', NULL),
                 ('inbox_schema_pauses', NULL), ('inbox_schema_activity', NULL), ('inbox_schema_attempts', NULL),
                 ('inbox_schema_routers', NULL), ('inbox_schema_consumers', NULL)) AS w(tab, indexes)
    CROSS JOIN parse_ident(w.tab) AS ident
    JOIN pg_catalog.pg_class AS c ON c.relname = ident[cardinality(ident)]::name
    JOIN pg_catalog.pg_namespace AS n ON n.oid = c.relnamespace
    WHERE CASE cardinality(ident) WHEN 1 THEN pg_table_is_visible(c.oid) ELSE n.nspname = ident[1]::name END
), parts(name, oid, index) AS (
    SELECT name, oid, replace(index, '"', '') FROM own, unnest(indexes) AS index
    UNION ALL
    SELECT p.name, i.inhrelid, p.index FROM parts AS p JOIN pg_catalog.pg_inherits AS i ON i.inhparent = p.oid
    WHERE (SELECT relispartition FROM pg_catalog.pg_class WHERE oid = i.inhrelid)
)
SELECT '', 'role', quote_ident(current_user) COLLATE "default"
UNION ALL
SELECT name, 'schema', schema FROM own
UNION ALL
SELECT name, 'column', a.attname::text FROM own JOIN pg_catalog.pg_attribute AS a ON a.attrelid = own.oid AND a.attnum > 0 AND NOT a.attisdropped
UNION ALL
SELECT name, 'privilege', privilege FROM own, unnest(ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE']) AS privilege
WHERE has_table_privilege(oid, privilege)
UNION ALL
SELECT DISTINCT name, 'missing index', index FROM parts AS p
WHERE (SELECT relkind FROM pg_catalog.pg_class WHERE oid = p.oid) = 'r' AND NOT EXISTS (
    SELECT FROM pg_catalog.pg_index AS i JOIN pg_catalog.pg_class AS c ON c.oid = ANY (ARRAY[i.indexrelid, pg_partition_root(i.indexrelid)::oid])
    WHERE i.indrelid = p.oid AND i.indisvalid AND CASE
        WHEN p.index <> replace('inbox_messages_handled', '"', '') THEN regexp_replace(c.relname, '_[0-9]+$', '') = p.index
        ELSE c.relam = (SELECT oid FROM pg_catalog.pg_am WHERE amname = 'btree')
             AND i.indkey[0] = (SELECT attnum FROM pg_catalog.pg_attribute WHERE attrelid = p.oid AND attname = 'recorded_at')
             AND coalesce(replace(pg_get_expr(i.indpred, i.indrelid), '"', ''), '') IN ('', '(state = ''p''::char)') END
    OFFSET 0)
UNION ALL
SELECT name, 'SELECT', 'USAGE ON SCHEMA ' || schema FROM own WHERE NOT has_schema_privilege(schema_oid, 'USAGE')
UNION ALL
SELECT name, 'INSERT', format('USAGE ON SEQUENCE %s.%I', schema, s.relname)
FROM own JOIN pg_catalog.pg_depend AS d ON d.refclassid = 'pg_catalog.pg_class'::regclass AND d.refobjid = own.oid
JOIN pg_catalog.pg_class AS s ON d.classid = 'pg_catalog.pg_class'::regclass AND s.oid = d.objid
WHERE CASE s.relkind WHEN 'S' THEN NOT {may_use_sequence s.oid} END
UNION ALL
SELECT name, 'UPDATE', format('EXECUTE ON FUNCTION %s.%I', schema, f.proname)
FROM own JOIN pg_catalog.pg_proc AS f ON f.proname = (name || '_valid')::name AND f.pronamespace = schema_oid
WHERE NOT has_function_privilege(f.oid, 'EXECUTE');
