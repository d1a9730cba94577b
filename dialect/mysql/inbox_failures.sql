-- Statements of package failures, which counts failed deliveries, for MySQL and MariaDB.
-- The contracts are in ../postgres/inbox_failures.sql.

-- Expands $2, a JSON array of failures, into the table g.
-- part: failures
JSON_TABLE($2, '$[*]' COLUMNS (id VARBINARY(255) PATH '$.id', new_topic VARBINARY(1024) PATH '$.topic',
    error TEXT CHARACTER SET utf8mb4 PATH '$.error', in_handler TINYINT PATH '$.must_run')) AS g

-- name: increment_failure_counts
INSERT INTO inbox_failures (consumer, message_id, topic, attempts, last_error, must_run)
SELECT $1, g.id, g.new_topic, 1, g.error, g.in_handler FROM {failures}
ON DUPLICATE KEY UPDATE topic = g.new_topic, attempts = attempts + $3, last_error = g.error, last_failed_at = {now},
    must_run = must_run OR g.in_handler;
SELECT f.message_id, f.attempts, {now} - f.first_failed_at
FROM {failures} STRAIGHT_JOIN inbox_failures AS f FORCE INDEX (PRIMARY) ON f.consumer = $1 AND f.message_id = g.id;

-- name: decrement_failure_count
UPDATE inbox_failures SET attempts = attempts - 1 WHERE consumer = $1 AND message_id = $2 AND attempts > 1;

-- name: delete_failure_count_of_one
DELETE FROM inbox_failures WHERE consumer = $1 AND message_id = $2 AND attempts = 1;

-- name: read_failure_count
SELECT attempts FROM inbox_failures WHERE consumer = $1 AND message_id = $2;

-- name: read_had_success
SELECT had_success FROM inbox_failures WHERE consumer = $1 AND message_id = $2 FOR UPDATE;

-- name: delete_failure_count
DELETE FROM inbox_failures WHERE consumer = $1 AND message_id = $2;

-- The rows are updated by primary key, which locks no gap at Repeatable Read. If there are 1,000 or more,
-- they are updated as a range, because their list could exceed max_allowed_packet.
-- name: extend_grace
{whole} SELECT {as_messages}, COUNT(*) < 1000 INTO @inbox_held, @inbox_few
FROM (SELECT consumer, message_id FROM inbox_failures FORCE INDEX (PRIMARY) WHERE consumer = $1 LIMIT 1000) AS failed;
UPDATE {found @inbox_held} STRAIGHT_JOIN inbox_failures AS f {of_found f} SET {extended} WHERE @inbox_few;
UPDATE inbox_failures AS f SET {extended} WHERE f.consumer = IF(@inbox_few, NULL, $1);

-- part: extended
f.first_failed_at = LEAST({now}, f.first_failed_at + {now} - $2)

-- name: lock_leased
SELECT seq FROM inbox_stored WHERE seq = $1 AND lease_token = $2 AND state = 'leased' FOR UPDATE SKIP LOCKED;

-- name: set_must_run_of_leased
UPDATE {leases} {row inbox_stored} SET o.must_run = TRUE WHERE o.lease_token = g.lease_token AND NOT o.must_run;
