-- Statements for the errors of each message's last attempts, for MySQL and MariaDB.
-- The contracts are in ../postgres/attempts.sql.

-- Starts an INSERT that waits at most a second for a locked table. On MariaDB, the limit also
-- applies to row locks.
-- part: insert
/*M! SET STATEMENT lock_wait_timeout = 1, innodb_lock_wait_timeout = 1 FOR */
INSERT /*+ SET_VAR(lock_wait_timeout = 1) */ INTO inbox_schema_attempts (box, name, message_id, failed_at, attempt, tenant_id, error_text)

-- Aggregates the keys of the entries with the alias a into @inbox_gone.
-- part: collect
JSON_ARRAYAGG(JSON_ARRAY(HEX(a.name), HEX(a.message_id), a.failed_at)) INTO @inbox_gone

-- Expands @inbox_gone, and joins its entries in the box $1 as a.
-- part: gone
JSON_TABLE(@inbox_gone, '$[*]' COLUMNS (name VARBINARY(510) PATH '$[0]', id VARBINARY(510) PATH '$[1]', failed_at BIGINT PATH '$[2]')) AS g
STRAIGHT_JOIN inbox_schema_attempts AS a FORCE INDEX (PRIMARY)
ON a.box = $1 AND a.name = UNHEX(g.name) AND a.message_id = UNHEX(g.id) AND a.failed_at = g.failed_at

-- Deletes the entries in @inbox_gone that no other transaction has locked.
-- part: delete_gone
{whole} SELECT {collect} FROM {gone} {lock a} SKIP LOCKED;
DELETE a FROM {gone}

-- Expands $1, a JSON array of inbox entries, into the table g.
-- part: entries
JSON_TABLE($1, '$[*]' COLUMNS (consumer VARBINARY(255) PATH '$.consumer', id VARBINARY(255) PATH '$.id', number INT PATH '$.number',
    tenant VARBINARY(255) PATH '$.tenant', error TEXT CHARACTER SET utf8mb4 PATH '$.error')) AS g

-- name: insert_inbox_attempts
{insert} SELECT 'inbox', g.consumer, g.id, {now}, g.number, g.tenant, g.error FROM {entries};
SELECT a.name, a.message_id FROM {entries}
STRAIGHT_JOIN inbox_schema_attempts AS a FORCE INDEX (PRIMARY) ON a.box = 'inbox' AND a.name = g.consumer AND a.message_id = g.id
GROUP BY a.name, a.message_id HAVING COUNT(*) > $2;

-- name: insert_outbox_attempts
{insert} SELECT 'outbox', o.topic, o.message_id, {now}, o.rejections, o.tenant_id, o.last_error FROM {seqs $1} {row outbox_messages};
SELECT a.name, a.message_id FROM {seqs $1} {row outbox_messages}
STRAIGHT_JOIN inbox_schema_attempts AS a FORCE INDEX (PRIMARY) ON a.box = 'outbox' AND a.name = o.topic AND a.message_id = o.message_id
GROUP BY a.name, a.message_id HAVING COUNT(*) > $2;

-- name: trim_attempts
{whole} SELECT {collect} FROM (
    SELECT e.name, e.message_id, e.failed_at, ROW_NUMBER() OVER (PARTITION BY g.place ORDER BY e.failed_at DESC) AS n
    FROM JSON_TABLE($2, '$[*]' COLUMNS (place FOR ORDINALITY, name VARBINARY(255) PATH '$.name', id VARBINARY(255) PATH '$.id')) AS g
    STRAIGHT_JOIN inbox_schema_attempts AS e FORCE INDEX (PRIMARY) ON e.box = $1 AND e.name = g.name AND e.message_id = g.id) AS a
WHERE a.n > $3;
{delete_gone};

-- name: list_attempts
SELECT attempt, failed_at, error_text FROM inbox_schema_attempts FORCE INDEX (PRIMARY)
WHERE box = $1 AND name = $2 AND message_id = $3 ORDER BY failed_at DESC LIMIT $4;
