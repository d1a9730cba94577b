-- Statements that check the library's tables at startup, for SQLite.
-- The contracts are in ../postgres/schema.sql.

-- name: read_schema_version
SELECT max(version) FROM inbox_schema;

-- SQLite has no roles, so the statement reports every privilege.
-- name: inspect_tables
WITH own AS (SELECT name FROM sqlite_master WHERE type IN ('table', 'view') AND name IN (
    {bare_name inbox_messages}, {bare_name inbox_stored}, {bare_name inbox_failures}, {bare_name inbox_stored_overruns},
    {bare_name inbox_stored_throttles}, {bare_name inbox_stored_rates}, {bare_name outbox_messages}, {bare_name outbox_messages_schedules},
    {bare_name outbox_messages_recurring}, {bare_name inbox_schema}, {bare_name inbox_schema_pauses}, {bare_name inbox_schema_activity},
    {bare_name inbox_schema_attempts}, {bare_name inbox_schema_routers}, {bare_name inbox_schema_consumers}))
SELECT name, 'schema', 'main' FROM own
UNION ALL
SELECT own.name, 'column', c.name FROM own, pragma_table_info(own.name) AS c
UNION ALL
SELECT name, 'privilege', column1 FROM own, (VALUES ('SELECT'), ('INSERT'), ('UPDATE'), ('DELETE'))
UNION ALL
SELECT tab, 'missing index', name
FROM (SELECT {bare_name inbox_stored} AS tab, {bare_name inbox_stored_keyed} AS name
      UNION ALL SELECT {bare_name inbox_stored}, {bare_name inbox_stored_failed}
      UNION ALL SELECT {bare_name inbox_stored}, {bare_name inbox_stored_failed_key}
      UNION ALL SELECT {bare_name inbox_stored}, {bare_name inbox_stored_seq}
      UNION ALL SELECT {bare_name inbox_stored}, {bare_name inbox_stored_finished}
      UNION ALL SELECT {bare_name inbox_stored}, {bare_name inbox_stored_lapsed}
      UNION ALL SELECT {bare_name outbox_messages}, {bare_name outbox_messages_keyed}
      UNION ALL SELECT {bare_name outbox_messages}, {bare_name outbox_messages_topic}
      UNION ALL SELECT {bare_name outbox_messages}, {bare_name outbox_messages_listed}
      UNION ALL SELECT {bare_name outbox_messages}, {bare_name outbox_messages_seq}
      UNION ALL SELECT {bare_name outbox_messages}, {bare_name outbox_messages_finished}
      UNION ALL SELECT {bare_name outbox_messages}, {bare_name outbox_messages_outage})
WHERE name NOT IN (SELECT name FROM sqlite_master WHERE type = 'index');

-- The name {1} as a string. Dialect.Rewrite may have added quotes to it.
-- part: bare_name
trim('{1}', '"')
