-- Statements that inspect the database's configuration, for SQLite.

-- Checks for known configuration problems. Returns one row for each problem found that does not
-- prevent startup but can lose messages later. The columns are the check name, the cause and the
-- remedy. The router logs these rows at startup, and `watermill-inbox check` prints them.
-- name: warnings
SELECT 'durability',
       'synchronous is NORMAL in WAL mode: a power failure can lose the committed work of messages that were already acked',
       'open the database with _pragma=synchronous(FULL)'
FROM pragma_synchronous, pragma_database_list AS d
WHERE d.name = 'main' AND d.file <> '' AND synchronous = 1 AND (SELECT journal_mode FROM pragma_journal_mode) = 'wal'
UNION ALL
SELECT 'durability',
       'synchronous is OFF: a power failure can corrupt the database or lose committed transactions',
       'open the database with _pragma=synchronous(FULL)'
FROM pragma_synchronous, pragma_database_list AS d
WHERE d.name = 'main' AND d.file <> '' AND synchronous = 0;

-- The indexes of migration 5. Package migrate replaces the comment with those in the migration's file.
-- part: indexes
(SELECT NULL AS tab, NULL AS name, NULL AS definition WHERE false /* migration 5 */) AS w

-- Returns the statements that build the missing indexes. The columns are the same as on PostgreSQL.
-- name: missing_indexes
SELECT false, false, w.tab, 'CREATE INDEX IF NOT EXISTS "' || w.name || '" ON ' || w.tab || ' ' || w.definition
FROM {indexes}
WHERE trim(w.tab, '"') IN (SELECT name FROM sqlite_master WHERE type = 'table')
  AND (trim(w.tab, '"'), w.name) NOT IN (SELECT tbl_name, name FROM sqlite_master WHERE type = 'index');

-- Returns the statements that drop the indexes, each with the number of its migration.
-- name: drop_indexes
SELECT 'DROP INDEX IF EXISTS "' || w.name || '"', 5
FROM {indexes}
WHERE (trim(w.tab, '"'), w.name) IN (SELECT tbl_name, name FROM sqlite_master WHERE type = 'index');
