-- Statements that purge the outbox, the recorded attempts and the activity counts from a cursor, and
-- measure the purge's lag, for MySQL and MariaDB.
-- The contracts are in ../postgres/purge.sql.
--
-- InnoDB reads a deleted index entry until no open snapshot needs it. The step that returns the rows is a
-- locking read, because the transaction's snapshot may be older than they are.

-- Expands @inbox_gone, and joins its attempts in the box $4 as a.
-- part: attempts
JSON_TABLE(@inbox_gone, '$[*]' COLUMNS (name VARBINARY(510) PATH '$[0]', id VARBINARY(510) PATH '$[1]', failed_at BIGINT PATH '$[2]')) AS g
STRAIGHT_JOIN inbox_schema_attempts AS a FORCE INDEX (PRIMARY)
ON a.box = $4 AND a.name = UNHEX(g.name) AND a.message_id = UNHEX(g.id) AND a.failed_at = g.failed_at

-- part: collect_attempts
{whole} SELECT JSON_ARRAYAGG(JSON_ARRAY(HEX(a.name), HEX(a.message_id), a.failed_at)) INTO @inbox_gone

-- name: read_clock
SELECT {now};

-- name: purge_outbox_rows
{lock_finished outbox_messages AS o FORCE INDEX (outbox_messages_finished) WHERE};
SELECT o.finished_at, o.seq FROM {seqs @inbox_gone} {row outbox_messages} {lock o};
DELETE a, b FROM {seqs @inbox_gone} {row outbox_messages}
LEFT JOIN outbox_messages_ids AS a FORCE INDEX (PRIMARY) ON a.identity = CONCAT('i', o.topic, 0x00, o.message_id)
LEFT JOIN outbox_messages_ids AS b FORCE INDEX (PRIMARY) ON b.identity = CONCAT('k', o.tenant_id, 0x00, o.idempotency_key);
DELETE o FROM {seqs @inbox_gone} {row outbox_messages};

-- name: purge_attempts
{collect_attempts} FROM (
    SELECT name, message_id, failed_at FROM inbox_schema_attempts FORCE INDEX (inbox_schema_attempts_age)
    WHERE box = $4 AND failed_at >= {purge_cursor $3} AND failed_at < $1 ORDER BY failed_at LIMIT $2) AS a;
{collect_attempts} FROM {attempts} {lock a} SKIP LOCKED;
SELECT a.failed_at, 0 FROM {attempts};
DELETE a FROM {attempts};

-- name: purge_counts
{collect_counts} FROM (
    SELECT a.minute_at, a.name FROM inbox_schema_activity AS a
    STRAIGHT_JOIN (SELECT name, MAX(minute_at) AS minute_at FROM inbox_schema_activity WHERE box = $4 AND minutes = 60 GROUP BY name) AS l
    ON l.name = a.name AND a.minute_at < l.minute_at
    WHERE a.box = $4 AND a.minutes = $5 AND a.minute_at >= {purge_cursor $3} AND a.minute_at < $1 ORDER BY a.minute_at LIMIT $2) AS a;
{collect_counts} FROM {counts} {lock a} SKIP LOCKED;
SELECT a.minute_at, 0 FROM {counts};
DELETE a FROM {counts};

-- part: collect_counts
{whole} SELECT JSON_ARRAYAGG(JSON_ARRAY(a.minute_at, HEX(a.name))) INTO @inbox_gone

-- Expands @inbox_gone, and joins its counts in the box $4 with the period $5 as a.
-- part: counts
JSON_TABLE(@inbox_gone, '$[*]' COLUMNS (minute_at BIGINT PATH '$[0]', name VARBINARY(510) PATH '$[1]')) AS g
STRAIGHT_JOIN inbox_schema_activity AS a FORCE INDEX (PRIMARY)
ON a.box = $4 AND a.minutes = $5 AND a.minute_at = g.minute_at AND a.name = UNHEX(g.name)

-- name: find_oldest_outbox_row
SELECT finished_at FROM outbox_messages FORCE INDEX (outbox_messages_finished)
WHERE state = $3 AND finished_at >= {purge_cursor $2} AND finished_at < $1 ORDER BY finished_at LIMIT 1;
