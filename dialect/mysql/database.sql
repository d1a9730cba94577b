-- Statements that inspect the database's configuration, for MySQL and MariaDB.
-- The contracts are in ../postgres/database.sql.

-- name: read_server_version
SELECT VERSION();

-- It also returns the settings that can delay messages. On MariaDB, innodb_flush_log_at_trx_commit can
-- also be 3, which is durable.
-- name: list_warnings
SELECT 'durability',
       'innodb_flush_log_at_trx_commit is not 1: a crash can lose the committed work of messages that were already acked',
       'run: SET GLOBAL innodb_flush_log_at_trx_commit = 1, and add the setting to the server''s configuration'
FROM DUAL WHERE @@global.innodb_flush_log_at_trx_commit IN (0, 2)
UNION ALL
SELECT 'fsync',
       'sync_binlog is not 1: after a crash, replicas can miss transactions that this server has committed',
       'run: SET GLOBAL sync_binlog = 1, and add the setting to the server''s configuration'
FROM DUAL WHERE @@global.log_bin AND @@global.sync_binlog <> 1
UNION ALL
SELECT 'lock wait',
       CONCAT('innodb_lock_wait_timeout is ', @@innodb_lock_wait_timeout, ' seconds: a delivery can block for that long while another delivery of the same message is being handled'),
       'add innodb_lock_wait_timeout=5 to the connection string, unless your own queries need longer lock waits'
FROM DUAL WHERE @@innodb_lock_wait_timeout > 10
UNION ALL
SELECT 'packet size',
       CONCAT('max_allowed_packet is ', @@max_allowed_packet, ' bytes: a statement that inserts several messages can need up to 9 MiB, and fails if it exceeds this limit'),
       'set max_allowed_packet to 16M or more in the server''s configuration; until then, send large messages one at a time'
FROM DUAL WHERE @@max_allowed_packet < 9 * 1048576;

-- It is a separate statement, because it fails for a user who cannot read both tables.
-- name: list_sequence_warnings
SELECT 'sequence',
       'the sequence of outbox_messages is behind the highest seq in the table, so inserting new messages can fail',
       CONCAT('run: INSERT INTO outbox_messages_numbers (id) VALUES (', o.n, ')')
FROM (SELECT MAX(seq) DIV 1048576 + 1 AS n FROM outbox_messages) AS o
WHERE o.n - 1 > (SELECT COALESCE(MAX(id), 0) FROM outbox_messages_numbers)
UNION ALL
SELECT 'sequence',
       'the sequence of inbox_stored is behind the highest seq in the table, so inserting new messages can fail',
       CONCAT('run: INSERT INTO inbox_stored_numbers (id) VALUES (', i.n, ')')
FROM (SELECT MAX(seq) DIV 1048576 + 1 AS n FROM inbox_stored) AS i
WHERE i.n - 1 > (SELECT COALESCE(MAX(id), 0) FROM inbox_stored_numbers);

-- It returns the level of the connection.
-- name: read_isolation_level
SELECT LOWER(REPLACE(/*!80000 @@transaction_isolation *//*M! @@tx_isolation */, '-', ' '));
