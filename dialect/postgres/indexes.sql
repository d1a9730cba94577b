-- Statements with which package migrate builds and drops indexes, for PostgreSQL.

-- The indexes of migrations 2 and 5. wanted has a row for each index on each table and partition.
-- built has the existing indexes that serve those rows, valid or not. own marks those that the
-- library may drop; an index that is attached to a partitioned index is dropped with its parent.
--
-- Package migrate replaces the comment "migration 5" with the indexes in that migration's file. Such
-- an index is recognized by its name, or that of its partitioned index. On a partition, or if the
-- name is taken, the name ends in a number.
--
-- The index of migration 2 is recognized by its definition. An equivalent index created by the user
-- also serves, and is never dropped.
--
-- If another session has just dropped an index, its identifier is its OID, which no statement accepts.
-- part: indexes
wanted AS MATERIALIZED (
    SELECT w.migration, w.name, w.definition, t.oid, t.relkind, t.relnamespace, t.oid = w.tab AS root
    FROM (SELECT 2 AS migration, to_regclass('inbox_messages') AS tab, replace('inbox_messages_handled', '"', '') AS name,
                 '(recorded_at) WHERE state = ''p''' AS definition
          UNION ALL
          SELECT 5, to_regclass(tab), name, definition
          FROM (SELECT NULL AS tab, NULL AS name, NULL AS definition WHERE false /* migration 5 */) AS listed) AS w
    JOIN pg_catalog.pg_class AS t ON t.oid = ANY (ARRAY(SELECT relid FROM pg_partition_tree(w.tab)) || w.tab)
), built AS MATERIALIZED (
    SELECT w.migration, w.name, w.oid, i.indexrelid, i.indexrelid::regclass::text AS identifier, i.indisvalid, c.relkind, NOT c.relispartition AND (w.migration = 5
           OR i.indnatts = 1 AND i.indpred IS NOT NULL AND (c.relname = w.name OR c.relname ~ '_recorded_at_idx[0-9]*$')) AS own
    FROM wanted AS w JOIN pg_catalog.pg_index AS i ON i.indrelid = w.oid JOIN pg_catalog.pg_class AS c ON c.oid = i.indexrelid
    WHERE CASE w.migration
          WHEN 5 THEN EXISTS (SELECT FROM pg_catalog.pg_class AS n WHERE n.oid IN (c.oid, pg_partition_root(c.oid))
                              AND regexp_replace(n.relname, '_[0-9]+$', '') = w.name)
          ELSE c.relam = (SELECT oid FROM pg_catalog.pg_am WHERE amname = 'btree')
               AND i.indkey[0] = (SELECT attnum FROM pg_catalog.pg_attribute WHERE attrelid = w.oid AND attname = 'recorded_at')
               AND coalesce(replace(pg_get_expr(i.indpred, i.indrelid), '"', ''), '') IN ('', '(state = ''p''::char)') END
)

-- Returns the statements that build the missing indexes, one for each table or partition. Migrations
-- may leave these indexes out, so that a service does not wait for a build at startup. The
-- statements use CONCURRENTLY and do not block reads or writes.
--
-- Columns: whether the index is being built now, whether another session holds a lock on the table
-- that may belong to an index build, the table, and the statement to run.
--
-- An invalid index left by an interrupted build slows down writes and serves no query, so its DROP
-- statement comes first.
-- name: list_missing_indexes
WITH {indexes}, invalid AS (SELECT * FROM built WHERE own AND NOT indisvalid AND relkind = 'i'),
held AS MATERIALIZED (
    SELECT l.relation FROM pg_catalog.pg_locks AS l JOIN pg_catalog.pg_database AS d ON d.oid = l.database AND d.datname = current_database()
    WHERE l.mode = 'ShareUpdateExclusiveLock' AND l.granted AND l.pid <> pg_backend_pid()
      AND l.pid NOT IN (SELECT v.pid FROM pg_catalog.pg_stat_progress_vacuum AS v)
)
SELECT oid IN (SELECT relation FROM held) AND (oid, name) IN (SELECT oid, name FROM invalid), oid IN (SELECT relation FROM held),
       oid::regclass::text, statement
FROM (
    SELECT 1 AS place, oid, name, format('DROP INDEX CONCURRENTLY IF EXISTS %s', identifier) AS statement
    FROM invalid WHERE identifier <> indexrelid::text
    UNION ALL
    SELECT 2, oid, name, format('CREATE INDEX CONCURRENTLY %sON %s %s', CASE
           WHEN root AND NOT EXISTS (SELECT FROM pg_catalog.pg_class AS c WHERE c.relname = w.name::name AND c.relnamespace = w.relnamespace
                                     AND c.oid NOT IN (SELECT indexrelid FROM invalid)) THEN format('IF NOT EXISTS "%s" ', name)
           WHEN migration = 5 THEN format('IF NOT EXISTS "%s_%s" ', name, oid)
           END, oid::regclass, definition) -- otherwise the server chooses the name
    FROM wanted AS w WHERE relkind = 'r' AND (oid, name) NOT IN (SELECT oid, name FROM built WHERE indisvalid)
) AS step
ORDER BY place, 3, name;

-- Returns the statements that drop the library's indexes, each with the number of its migration.
-- name: list_index_drops
WITH {indexes}
SELECT CASE relkind WHEN 'i' THEN format('DROP INDEX CONCURRENTLY IF EXISTS %s', identifier)
                    ELSE format('SET LOCAL lock_timeout = ''1s''; DROP INDEX IF EXISTS %s', identifier) END, migration
FROM built WHERE own AND identifier <> indexrelid::text;
