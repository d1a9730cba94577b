-- Statements with which package inboxstore checks the database at startup, for MySQL and MariaDB.
-- The contracts are in ../postgres/inboxstore.sql.

-- It checks only the unique index on the message ID. Partitioning by time removes that, because every
-- unique index must include the partitioning columns. Idempotency keys are rows of the same index, so they
-- need no check. MariaDB adds row_end to the primary key of a system-versioned table.
-- name: list_index_problems
SELECT CONCAT({name_of inbox_messages}, ' has no unique index on (consumer, message_id), so redelivered messages would be handled again; ',
              'restore the primary key, and do not partition the table by time')
FROM (SELECT MIN(non_unique = 0 AND COALESCE(column_name, '') IN ('consumer', 'message_id', 'tenant_id', 'row_end')) AS deduplicates
      {index_columns inbox_messages} GROUP BY index_name) AS i
HAVING MAX(deduplicates) = 0;
