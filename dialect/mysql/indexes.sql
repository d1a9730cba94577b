-- Statements with which package migrate builds and drops indexes, for MySQL and MariaDB.
-- The contracts are in ../postgres/indexes.sql.

-- The name of a table, without quotes or a database.
-- part: unquoted
REPLACE(SUBSTRING_INDEX({1}, '.', -1), '`', '')

-- The indexes of migration 5, and whether each exists. Package migrate replaces the comment with
-- those in the migration's file. A table that this user cannot see is left out. The conditions on
-- constants keep MariaDB from opening other tables.
-- part: indexes
SELECT w.tab, w.name, w.definition, MAX(CAST(s.index_name AS BINARY) = CAST(w.name AS BINARY)) AS built
FROM (SELECT NULL AS tab, NULL AS name, NULL AS definition FROM DUAL WHERE FALSE /* migration 5 */) AS w
JOIN information_schema.statistics AS s ON CAST(s.table_name AS BINARY) = CAST({unquoted w.tab} AS BINARY)
WHERE s.table_schema = IF('inbox_stored' LIKE '%.%', REPLACE(SUBSTRING_INDEX('inbox_stored', '.', 1), '`', ''), DATABASE())
  AND s.table_name IN ({unquoted 'inbox_messages'}, {unquoted 'inbox_stored'}, {unquoted 'inbox_failures'}, {unquoted 'outbox_messages'})
GROUP BY w.tab, w.name, w.definition

-- name: list_missing_indexes
SELECT FALSE, FALSE, tab, CONCAT('CREATE INDEX `', name, '` ON ', tab, ' ', definition) FROM ({indexes}) AS i WHERE NOT built ORDER BY tab, name;

-- name: list_index_drops
SELECT CONCAT('DROP INDEX `', name, '` ON ', tab), 5 FROM ({indexes}) AS i WHERE built;
