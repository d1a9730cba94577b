-- Statements that check the library's tables at startup, for MySQL and MariaDB.
-- The contracts are in ../postgres/schema.sql.

-- name: read_schema_version
SELECT max(version) FROM inbox_schema;

-- The catalog hides a table on which the user has no privilege, and does not show DELETE. The library
-- therefore tests each privilege that this statement does not report. A fact of the kind 'database' has
-- the connection's quoted database.
--
-- The catalog's columns have several collations, which a UNION could not combine without the casts.
-- name: inspect_tables
SELECT CAST('' AS BINARY), 'role', CAST(CONCAT(
    '`', REPLACE(LEFT(CURRENT_USER(), CHAR_LENGTH(CURRENT_USER()) - LOCATE('@', REVERSE(CURRENT_USER()))), '`', '``'),
    '`@`', SUBSTRING_INDEX(CURRENT_USER(), '@', -1), '`') AS BINARY)
UNION
SELECT '', 'database', CAST(CONCAT('`', COALESCE(DATABASE(), ''), '`') AS BINARY)
UNION
SELECT CAST(table_name AS BINARY), 'schema', CAST(CONCAT('`', table_schema, '`') AS BINARY) FROM information_schema.tables WHERE {own_tables}
UNION
SELECT CAST(table_name AS BINARY), 'column', CAST(column_name AS BINARY) FROM information_schema.columns WHERE {own_tables}
UNION
SELECT CAST(table_name AS BINARY), 'privilege', CAST(p.name AS BINARY)
FROM information_schema.columns AS c, (SELECT 'SELECT' AS name UNION ALL SELECT 'INSERT' UNION ALL SELECT 'UPDATE') AS p
WHERE {own_tables} GROUP BY table_name, p.name HAVING MIN(LOCATE(CAST(LOWER(p.name) AS BINARY), CAST(c.privileges AS BINARY))) > 0
UNION
SELECT CAST(w.tab AS BINARY), 'missing index', CAST(w.name AS BINARY)
FROM (SELECT {bare_name inbox_stored} AS tab, {bare_name inbox_stored_time} AS name
      UNION ALL SELECT {bare_name inbox_stored}, {bare_name inbox_stored_listed}
      UNION ALL SELECT {bare_name inbox_stored}, {bare_name inbox_stored_failed}
      UNION ALL SELECT {bare_name inbox_stored}, {bare_name inbox_stored_failed_key}
      UNION ALL SELECT {bare_name inbox_stored}, {bare_name inbox_stored_finished}
      UNION ALL SELECT {bare_name inbox_stored}, {bare_name inbox_stored_lapsed}
      UNION ALL SELECT {bare_name outbox_messages}, {bare_name outbox_messages_time}
      UNION ALL SELECT {bare_name outbox_messages}, {bare_name outbox_messages_listed}
      UNION ALL SELECT {bare_name outbox_messages}, {bare_name outbox_messages_topic}
      UNION ALL SELECT {bare_name outbox_messages}, {bare_name outbox_messages_finished}
      UNION ALL SELECT {bare_name outbox_messages}, {bare_name outbox_messages_outage}) AS w
LEFT JOIN (SELECT DISTINCT CAST(index_name AS BINARY) AS name FROM information_schema.statistics
           WHERE {own_tables} /*!80000 AND CAST(is_visible AS BINARY) = 'YES' *//*M! AND ignored = 'NO' */) AS i ON i.name = CAST(w.name AS BINARY)
WHERE i.name IS NULL;

-- Whether a row of information_schema belongs to one of the library's tables.
-- part: own_tables
table_schema = IF(LOCATE('.', 'inbox_schema') > 0, REPLACE(SUBSTRING_INDEX('inbox_schema', '.', 1), '`', ''), DATABASE()) AND table_name IN (
    {bare_name inbox_messages}, {bare_name inbox_stored}, {bare_name inbox_failures}, {bare_name inbox_stored_overruns},
    {bare_name inbox_stored_throttles}, {bare_name inbox_stored_rates}, {bare_name outbox_messages}, {bare_name outbox_messages_schedules},
    {bare_name outbox_messages_recurring}, {bare_name inbox_schema}, {bare_name inbox_schema_pauses}, {bare_name inbox_schema_activity},
    {bare_name inbox_schema_attempts}, {bare_name inbox_schema_routers}, {bare_name inbox_stored_numbers}, {bare_name outbox_messages_numbers},
    {bare_name outbox_messages_ids}, {bare_name inbox_schema_consumers})

-- The name {1} as a string. Dialect.Rewrite may have added quotes and a schema to it.
-- part: bare_name
REPLACE(SUBSTRING_INDEX('{1}', '.', -1), '`', '')
