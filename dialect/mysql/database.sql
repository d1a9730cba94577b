-- Statements that inspect the database's configuration, for MySQL and MariaDB. The library replaces
-- the default table names with the configured ones.

-- Returns one row for each configuration problem that does not prevent startup but can lose or
-- delay messages later. The columns are the check name, the cause and the remedy. The router logs
-- these rows at startup, and `watermill-inbox check` prints them.
-- name: warnings
SELECT 'durability',
       'innodb_flush_log_at_trx_commit is not 1: a crash takes back the work of messages that were acknowledged just before',
       'run: SET GLOBAL innodb_flush_log_at_trx_commit = 1, and put it into the server''s configuration'
FROM DUAL WHERE @@global.innodb_flush_log_at_trx_commit <> 1
UNION ALL
SELECT 'durability',
       'sync_binlog is not 1: a crash may take from the replicas what this server has committed',
       'run: SET GLOBAL sync_binlog = 1, and put it into the server''s configuration'
FROM DUAL WHERE @@global.log_bin AND @@global.sync_binlog <> 1
UNION ALL
SELECT 'lock wait',
       CONCAT('innodb_lock_wait_timeout is ', @@innodb_lock_wait_timeout, ' s: for so long a delivery waits for another one of the same message'),
       'open the pool by mysqluow.Open, or add innodb_lock_wait_timeout=5 to the connection string'
FROM DUAL WHERE @@innodb_lock_wait_timeout > 10
UNION ALL
SELECT 'packet size',
       CONCAT('max_allowed_packet is ', @@max_allowed_packet, ' bytes: messages that are sent together take up to 9 MiB, and are refused'),
       'set max_allowed_packet to 16M or more in the server''s configuration, and send large messages one by one until then'
FROM DUAL WHERE @@max_allowed_packet < 9 * 1048576
UNION ALL
SELECT 'sequence',
       'the numbers of outbox_messages are behind its messages, so that new ones are refused',
       CONCAT('run: INSERT INTO outbox_messages_numbers (id) VALUES (', o.n, ')')
FROM (SELECT MAX(seq) DIV 1048576 + 1 AS n FROM outbox_messages) AS o
WHERE o.n - 1 > (SELECT COALESCE(MAX(id), 0) FROM outbox_messages_numbers)
UNION ALL
SELECT 'sequence',
       'the numbers of inbox_stored are behind its messages, so that new ones are refused',
       CONCAT('run: INSERT INTO inbox_stored_numbers (id) VALUES (', i.n, ')')
FROM (SELECT MAX(seq) DIV 1048576 + 1 AS n FROM inbox_stored) AS i
WHERE i.n - 1 > (SELECT COALESCE(MAX(id), 0) FROM inbox_stored_numbers);
