-- Statements with which package migrate builds and drops indexes, for SQLite.
-- The contracts are in ../postgres/indexes.sql.

-- The indexes of migration 5. Package migrate replaces the comment with those in the migration's file.
-- part: indexes
(SELECT NULL AS tab, NULL AS name, NULL AS definition WHERE false /* migration 5 */) AS w

-- name: list_missing_indexes
SELECT false, false, w.tab, 'CREATE INDEX IF NOT EXISTS "' || w.name || '" ON ' || w.tab || ' ' || w.definition
FROM {indexes}
WHERE trim(w.tab, '"') IN (SELECT name FROM sqlite_master WHERE type = 'table')
  AND (trim(w.tab, '"'), w.name) NOT IN (SELECT tbl_name, name FROM sqlite_master WHERE type = 'index');

-- name: list_index_drops
SELECT 'DROP INDEX IF EXISTS "' || w.name || '"', 5
FROM {indexes}
WHERE (trim(w.tab, '"'), w.name) IN (SELECT tbl_name, name FROM sqlite_master WHERE type = 'index');
