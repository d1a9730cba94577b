-- Inbox statements for MySQL and MariaDB: deduplication, retention and startup checks.
-- The contracts are in ../postgres/inbox.sql.
--
-- A message with an idempotency key also has a key row, in state 'k', whose owner column holds the message
-- ID.

-- The table that this file's statements work on. Shared SQL fragments in parts.sql refer to it as
-- {table}.
-- part: table
inbox_stored

-- For a message with an idempotency key, it also inserts a second row that reserves that key. It returns
-- ('fresh', '') if the row was inserted, and no row otherwise.
--
-- A concurrent delivery of the same message waits on the primary key until the first delivery's
-- transaction ends. innodb_lock_wait_timeout limits the wait.
--
-- The statement is a plain INSERT. INSERT IGNORE would truncate long IDs and could mistake two messages
-- for one. An INSERT that first checks for the row fails on MariaDB 11 if it has to wait.
-- name: insert_inbox_row
INSERT INTO inbox_messages (consumer, message_id, tenant_id, idempotency_key, state, owner, digest)
SELECT CAST($2 AS BINARY), CAST($3 AS BINARY), CAST($4 AS BINARY), CAST($5 AS BINARY), 'p', NULL, CAST($6 AS SIGNED)
UNION ALL
SELECT CAST($2 AS BINARY), {key CAST($4 AS BINARY), 0x00, CAST($5 AS BINARY)}, '', NULL, 'k', CAST($3 AS BINARY), NULL FROM DUAL WHERE $5 IS NOT NULL
RETURNING 'fresh', '';

-- Runs instead of insert_inbox_row for a message without an idempotency key. It avoids the cost of the
-- UNION.
-- name: insert_inbox_row_keyless
INSERT INTO inbox_messages (consumer, message_id, tenant_id, state, digest)
VALUES (CAST($2 AS BINARY), CAST($3 AS BINARY), CAST($4 AS BINARY), 'p', $6)
RETURNING 'fresh', '';

-- name: find_inbox_row
SELECT state, message_id, tenant_id, idempotency_key, digest FROM (
    SELECT state, message_id, tenant_id, idempotency_key, digest, 0 AS by_key FROM inbox_messages WHERE consumer = $1 AND message_id = $2
    UNION ALL
    SELECT m.state, m.message_id, m.tenant_id, m.idempotency_key, m.digest, 1 FROM inbox_messages AS k FORCE INDEX (PRIMARY)
    STRAIGHT_JOIN inbox_messages AS m FORCE INDEX (PRIMARY) ON m.consumer = k.consumer AND m.message_id = k.owner
    WHERE k.consumer = $1 AND k.message_id = {key $3, 0x00, $4}
) AS found
ORDER BY state = 'l', by_key DESC
LIMIT 1;

-- Runs instead of find_inbox_row for a message without an idempotency key. It needs no temporary table.
-- name: find_inbox_row_keyless
SELECT state, message_id, tenant_id, idempotency_key, digest FROM inbox_messages WHERE consumer = $1 AND message_id = $2;

-- name: read_inbox_state
SELECT state FROM inbox_messages WHERE consumer = $1 AND message_id = $2;

-- name: find_dead_letter
SELECT seq, payload, metadata, tenant_id, idempotency_key, digest FROM inbox_stored FORCE INDEX (inbox_stored_id)
WHERE consumer = $1 AND message_id = $2 AND state = 'dead';

-- The message_id of a key row is 0x00, the tenant, 0x00 and the key. No tenant or message ID contains
-- 0x00, so the range holds exactly the key rows that have a tenant.
-- name: has_tenant_keys
SELECT 1 FROM inbox_messages FORCE INDEX (PRIMARY)
WHERE consumer = $1 AND message_id >= 0x0001 AND message_id < 0x01
ORDER BY message_id LIMIT 1;

-- Deletes old rows from inbox_stored_numbers, which gains a row for each reserved block of sequence
-- numbers. The newest row is kept.
--
-- Arguments: $1 maximum number of rows to delete.
-- name: purge_numbers
{purge_numbers};

-- It returns the level of the connection.
-- name: read_isolation_level
SELECT LOWER(REPLACE(/*!80000 @@transaction_isolation *//*M! @@tx_isolation */, '-', ' '));

-- It checks only the unique index on the message ID. Partitioning by time removes that, because every
-- unique index must include the partitioning columns. Idempotency keys are rows of the same index, so they
-- need no check. MariaDB adds row_end to the primary key of a system-versioned table.
-- name: list_index_problems
SELECT CONCAT({name_of inbox_messages}, ' has no unique index on (consumer, message_id), so redelivered messages would be handled again; ',
              'restore the primary key, and do not partition the table by time')
FROM (SELECT MIN(non_unique = 0 AND COALESCE(column_name, '') IN ('consumer', 'message_id', 'tenant_id', 'row_end')) AS deduplicates
      {index_columns inbox_messages} GROUP BY index_name) AS i
HAVING MAX(deduplicates) = 0;
