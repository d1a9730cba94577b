-- Statements of package erase, which erases the data of inbox messages, for MySQL and MariaDB.
-- The contracts are in ../postgres/inbox_erase.sql.

-- name: scan_messages
SELECT o.seq, o.consumer, o.message_id,
       CASE WHEN o.stripped AND o.erased_at IS NOT NULL AND o.digest IS NULL THEN 0
            WHEN COALESCE(CASE WHEN o.state <> 'dead' OR o.tenant_id = $1 THEN NULLIF(o.tenant_id, '') END, (
           SELECT m.tenant_id FROM inbox_messages AS m
           WHERE m.consumer = SUBSTRING_INDEX({owner o.consumer}, ' (as it was ', 1) AND m.message_id = o.message_id)) = $1 THEN 1 ELSE 0 END,
       CASE WHEN o.state NOT IN ('processed', 'canceled') AND o.tenant_id = ''
                 AND (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = {owner o.consumer} AND m.message_id = o.message_id) IS NULL THEN o.metadata END,
       o.idempotency_key IS NOT NULL
FROM inbox_stored AS o FORCE INDEX (PRIMARY) WHERE o.seq > $2 ORDER BY o.seq LIMIT $3;

-- name: scan_failures
SELECT 0, f.consumer, f.message_id,
       (SELECT COUNT(*) FROM inbox_messages AS m WHERE m.consumer = f.consumer AND m.message_id = f.message_id AND m.tenant_id = $1)
FROM inbox_failures AS f FORCE INDEX (PRIMARY) WHERE (f.consumer > $2 OR f.consumer = $2 AND f.message_id > $3)
ORDER BY f.consumer, f.message_id LIMIT $4;

-- name: scan_attempts
SELECT 0, a.name, a.message_id,
       MAX(CASE WHEN COALESCE(NULLIF(a.tenant_id, ''), (
           SELECT m.tenant_id FROM inbox_messages AS m WHERE m.consumer = a.name AND m.message_id = a.message_id)) = $1 THEN 1 ELSE 0 END)
FROM inbox_schema_attempts AS a FORCE INDEX (PRIMARY) WHERE a.box = 'inbox' AND (a.name > $2 OR a.name = $2 AND a.message_id > $3)
GROUP BY a.box, a.name, a.message_id ORDER BY a.box, a.name, a.message_id LIMIT $4;

-- name: scan_processed
SELECT m.consumer, m.message_id, CASE WHEN m.state = 'p' THEN m.tenant_id END, m.digest IS NOT NULL
FROM inbox_messages AS m FORCE INDEX (PRIMARY) WHERE (m.consumer > $1 OR m.consumer = $1 AND m.message_id > $2)
ORDER BY m.consumer, m.message_id LIMIT $3;

-- name: list_inbox_consumers
{whole} {select_deep} k.consumer FROM {consumers_in inbox_messages FORCE INDEX (PRIMARY)};

-- name: count_attempts
{whole} WITH RECURSIVE walk (previous, name) AS (
    SELECT MIN(name), MIN(name) FROM inbox_schema_attempts FORCE INDEX (PRIMARY) WHERE box = 'inbox'
    UNION ALL
    SELECT name, (SELECT x.name FROM {names_after walk.name} LIMIT 1) FROM walk WHERE name IS NOT NULL
)
{select_deep} a.name, a.tenant_id, COUNT(*)
FROM (SELECT CAST('inbox' AS BINARY) AS box, name FROM walk WHERE name IS NOT NULL
      UNION SELECT x.box, x.name FROM walk STRAIGHT_JOIN {names_after walk.previous} AND x.name < walk.name) AS k
STRAIGHT_JOIN inbox_schema_attempts AS a FORCE INDEX (PRIMARY) ON a.box = k.box AND a.name = k.name AND a.message_id = $1
GROUP BY a.name, a.tenant_id;

-- A FROM clause for the inbox's attempts x whose consumer sorts after {1}.
-- part: names_after
{anew 'inbox' AS box}
     STRAIGHT_JOIN inbox_schema_attempts AS x FORCE INDEX (PRIMARY) ON x.box >= a.box AND x.box <= a.box AND x.name > {1}

-- name: delete_attempts
DELETE FROM inbox_schema_attempts
WHERE box = 'inbox' AND name = $1 AND message_id = $2 AND (LENGTH($3) = 0 OR tenant_id IN ('', $3));

-- name: delete_tenant_attempts
DELETE FROM inbox_schema_attempts WHERE box = 'inbox' AND name = $1 AND message_id = $2 AND tenant_id = $3;

-- name: erase_stored_row
UPDATE inbox_stored SET {erased}, last_error = $2 WHERE seq = $1;

-- part: erased
payload = '', metadata = '{}', content_type = NULL, source = NULL, ordering_key = NULL, erased_at = {now},
    digest = NULL, expired_leases = NULL, first_expired_at = NULL, last_expired_at = NULL

-- inbox_stored has no unique index on the ID, so the first step locks the inbox rows against a concurrent
-- erasure. The second step reads inbox_stored without locking its gaps.
-- name: insert_stripped
SELECT COUNT(*) INTO @inbox_count FROM (SELECT m.state FROM {messages $1} {inbox_row} {lock m}) AS held;
{whole} SELECT {as_messages} INTO @inbox_rows FROM (
    SELECT m.consumer, m.message_id FROM {messages $1} {inbox_row}
    WHERE m.state = 'p' AND (
        SELECT MAX(o.seq + 0) FROM inbox_stored AS o FORCE INDEX (inbox_stored_id) WHERE o.consumer = m.consumer AND o.message_id = m.message_id) IS NULL) AS bare;
{number_in inbox_stored};
INSERT INTO inbox_stored (seq, consumer, message_id, tenant_id, state, topic, payload, metadata, stripped, finished_at, erased_at)
SELECT {first} + ROW_NUMBER() OVER (), m.consumer, m.message_id, m.tenant_id, 'processed', '', '', '{}', TRUE, {now}, {now}
FROM {found @inbox_rows} STRAIGHT_JOIN inbox_messages AS m {of_found m};

-- part: inbox_row
STRAIGHT_JOIN inbox_messages AS m FORCE INDEX (PRIMARY) ON m.consumer = g.consumer AND m.message_id = g.id

-- name: erase_digests
UPDATE {messages $1} {inbox_row} SET m.digest = NULL WHERE m.digest IS NOT NULL;

-- name: read_payload
SELECT payload FROM inbox_stored WHERE seq = $1;

-- name: count_listed_attempts
SELECT g.consumer, g.id, a.tenant_id, COUNT(*) FROM {messages $1} {attempts} GROUP BY g.consumer, g.id, a.tenant_id;

-- part: attempts
STRAIGHT_JOIN inbox_schema_attempts AS a FORCE INDEX (PRIMARY) ON a.box = 'inbox' AND a.name = g.consumer AND a.message_id = g.id

-- name: lock_failures
INSERT INTO inbox_failures (consumer, message_id, topic, attempts, last_error)
SELECT g.consumer, g.id, '', 1, '' FROM {messages $1}
ON DUPLICATE KEY UPDATE attempts = attempts;

-- name: delete_failures
DELETE f FROM {messages $1} STRAIGHT_JOIN inbox_failures AS f FORCE INDEX (PRIMARY) ON f.consumer = g.consumer AND f.message_id = g.id;

-- name: lock_available
SELECT o.seq, o.metadata FROM {seqs $1} {row inbox_stored} {lock o} SKIP LOCKED;

-- name: set_listed_processed
UPDATE {messages $1} {inbox_row} SET m.state = 'p', m.receipt = NULL, m.lease_until = NULL, m.recorded_at = $3 WHERE m.state = $2;

-- name: cancel_listed
UPDATE {seqs $1} {row inbox_stored}
SET o.consumer = {owner o.consumer}, o.state = 'canceled', o.finished_at = $2, o.rejections = 0, o.lane = NULL, {unleased}, o.stripped = FALSE;

-- name: erase_listed
UPDATE {seqs $1} {row inbox_stored} SET {erased}, last_error = NULL;

-- name: delete_listed_attempts
DELETE a FROM {messages $1} {attempts} WHERE LENGTH($2) = 0 OR a.tenant_id IN ('', $2);

-- name: has_throttle_tables
SELECT {is_visible inbox_stored_throttles} OR {is_visible inbox_stored_rates},
       EXISTS (SELECT 1 {indexes_of inbox_stored} AND index_name = {name_of inbox_stored_tenant_due});

-- name: list_consumers_of_tenant
SELECT consumer FROM inbox_stored_rates FORCE INDEX (PRIMARY) WHERE tenant_id = $1
UNION
SELECT consumer FROM inbox_stored_throttles WHERE last_tenant = $1
ORDER BY consumer;

-- name: clear_last_tenant
UPDATE inbox_stored_throttles SET last_tenant = IF(last_tenant = $2, '', last_tenant) WHERE consumer = $1;

-- name: delete_rate
DELETE FROM inbox_stored_rates WHERE consumer = $1 AND tenant_id = $2;
