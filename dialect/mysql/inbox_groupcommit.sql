-- Statements of package groupcommit, which lets the writes of several messages share a transaction, for
-- MySQL and MariaDB.
-- The contracts are in ../postgres/inbox_groupcommit.sql.

-- Locks the failure records, stored rows and inbox rows of messages, and fails if one is already locked.
-- The result is ignored. It replaces limit_group_lock_wait, because a lock timeout would outlast the
-- transaction here.
--
-- Arguments: $1 JSON array of {consumer, id, seq}. If seq is 0, no stored row is locked.
--
-- Without the counts, MariaDB would eliminate the joins.
-- name: lock_group_rows
SELECT COUNT(f.attempts), COUNT(o.state), COUNT(m.state)
FROM JSON_TABLE($1, '$[*]' COLUMNS (consumer VARBINARY(255) PATH '$.consumer', id VARBINARY(255) PATH '$.id', seq BIGINT PATH '$.seq')) AS g
LEFT JOIN inbox_failures AS f FORCE INDEX (PRIMARY) ON f.consumer = g.consumer AND f.message_id = g.id
LEFT JOIN inbox_stored AS o FORCE INDEX (PRIMARY) ON o.seq = g.seq
LEFT JOIN inbox_messages AS m FORCE INDEX (PRIMARY) ON m.consumer = g.consumer AND m.message_id = g.id
{lock f, o, m} NOWAIT;
