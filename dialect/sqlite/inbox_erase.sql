-- Statements of package erase, which erases the data of inbox messages, for SQLite.
-- The contracts are in ../postgres/inbox_erase.sql.

-- name: scan_messages
SELECT o.seq, o.consumer, o.message_id,
       CASE WHEN o.stripped AND o.erased_at IS NOT NULL AND o.digest IS NULL THEN 0
            WHEN coalesce(CASE WHEN o.state <> 'dead' OR o.tenant_id = ?1 THEN nullif(o.tenant_id, '') END, (
           SELECT m.tenant_id FROM inbox_messages AS m
           WHERE m.consumer = substr({owner o.consumer}, 1, instr(o.consumer || ' (as it was ', ' (as it was ') - 1) AND m.message_id = o.message_id)) = ?1 THEN 1 ELSE 0 END,
       CASE WHEN o.state NOT IN ('processed', 'canceled') AND o.tenant_id = ''
                 AND (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = {owner o.consumer} AND m.message_id = o.message_id) IS NULL THEN o.metadata END,
       o.idempotency_key IS NOT NULL
FROM inbox_stored AS o WHERE {seq o} > ?2 ORDER BY o.seq LIMIT ?3;

-- name: scan_failures
SELECT 0, f.consumer, f.message_id,
       (SELECT count(*) FROM inbox_messages AS m WHERE m.consumer = f.consumer AND m.message_id = f.message_id AND m.tenant_id = ?1)
FROM inbox_failures AS f WHERE (f.consumer, f.message_id) > (?2, ?3)
ORDER BY f.consumer, f.message_id LIMIT ?4;

-- name: scan_attempts
SELECT 0, a.name, a.message_id,
       max(CASE WHEN coalesce(nullif(a.tenant_id, ''), (
           SELECT m.tenant_id FROM inbox_messages AS m WHERE m.consumer = a.name AND m.message_id = a.message_id)) = ?1 THEN 1 ELSE 0 END)
FROM inbox_schema_attempts AS a WHERE a.box = 'inbox' AND (a.name, a.message_id) > (?2, ?3)
GROUP BY a.box, a.name, a.message_id ORDER BY a.box, a.name, a.message_id LIMIT ?4;

-- name: scan_processed
SELECT m.consumer, m.message_id, CASE WHEN m.state = 'p' THEN m.tenant_id END, m.digest IS NOT NULL
FROM inbox_messages AS m WHERE (m.consumer, m.message_id) > (?1, ?2)
ORDER BY m.consumer, m.message_id LIMIT ?3;

-- name: list_inbox_consumers
WITH RECURSIVE taking(consumer) AS (
    SELECT min(consumer) FROM inbox_messages
    UNION ALL
    SELECT (SELECT min(m.consumer) FROM inbox_messages AS m WHERE m.consumer > k.consumer) FROM taking AS k WHERE k.consumer IS NOT NULL
)
SELECT consumer FROM taking WHERE consumer IS NOT NULL;

-- name: count_attempts
WITH RECURSIVE names(name) AS (
    SELECT min(name) FROM inbox_schema_attempts WHERE box = 'inbox'
    UNION ALL
    SELECT (SELECT min(a.name) FROM inbox_schema_attempts AS a WHERE a.box = 'inbox' AND a.name > k.name) FROM names AS k WHERE k.name IS NOT NULL
)
SELECT a.name, a.tenant_id, count(*)
FROM names AS k CROSS JOIN inbox_schema_attempts AS a ON a.box = 'inbox' AND a.name = k.name AND a.message_id = ?1
GROUP BY a.name, a.tenant_id;

-- name: delete_attempts
DELETE FROM inbox_schema_attempts
WHERE box = 'inbox' AND name = ?1 AND {selective message_id = ?2} AND (length(?3) = 0 OR tenant_id IN ('', ?3));

-- name: delete_tenant_attempts
DELETE FROM inbox_schema_attempts WHERE box = 'inbox' AND name = ?1 AND {selective message_id = ?2} AND tenant_id = ?3;

-- name: erase_stored_row
UPDATE inbox_stored SET {erased}, last_error = ?2 WHERE seq = ?1;

-- part: erased
payload = x'', metadata = '{}', content_type = NULL, source = NULL, ordering_key = NULL, erased_at = {now},
    digest = NULL, expired_leases = NULL, first_expired_at = NULL, last_expired_at = NULL

-- name: insert_stripped
INSERT INTO inbox_stored (consumer, message_id, tenant_id, state, topic, payload, metadata, stripped, finished_at, erased_at)
SELECT m.consumer, m.message_id, m.tenant_id, 'processed', '', x'', '{}', 1, {now}, {now}
FROM json_each(?1) AS g CROSS JOIN inbox_messages AS m ON m.consumer = g.value ->> 'consumer' AND {selective m.message_id = g.value ->> 'id'}
WHERE m.state = 'p'
ON CONFLICT (consumer, message_id) DO NOTHING;

-- Like delete_inbox_rows_of_stored in inbox_retries.sql, it finds its rows again by age.
-- name: erase_digests
UPDATE inbox_messages INDEXED BY inbox_messages_age SET digest = NULL
WHERE (recorded_at, rowid) IN (
    SELECT m.recorded_at, m.rowid FROM json_each(?1) AS g
    CROSS JOIN inbox_messages AS m ON m.consumer = g.value ->> 'consumer' AND {selective m.message_id = g.value ->> 'id'}
    WHERE m.digest IS NOT NULL);

-- name: read_payload
SELECT payload FROM inbox_stored WHERE seq = ?1;

-- name: count_listed_attempts
SELECT a.name, a.message_id, a.tenant_id, count(*) FROM {attempts} GROUP BY g.key, a.tenant_id;

-- part: attempts
json_each(?1) AS g CROSS JOIN inbox_schema_attempts AS a
    ON a.box = 'inbox' AND a.name = g.value ->> 'consumer' AND {selective a.message_id = g.value ->> 'id'}

-- name: lock_failures
INSERT INTO inbox_failures (consumer, message_id, topic, attempts, last_error)
SELECT g.value ->> 'consumer', g.value ->> 'id', '', 1, '' FROM json_each(?1) AS g WHERE true
ON CONFLICT (consumer, message_id) DO NOTHING;

-- name: delete_failures
DELETE FROM inbox_failures INDEXED BY inbox_failures_age
WHERE (last_failed_at, rowid) IN (
    SELECT f.last_failed_at, f.rowid FROM json_each(?1) AS g
    CROSS JOIN inbox_failures AS f ON f.consumer = g.value ->> 'consumer' AND {selective f.message_id = g.value ->> 'id'});

-- name: lock_available
SELECT o.seq, o.metadata FROM inbox_stored AS o WHERE {listed ?1};

-- name: set_listed_processed
UPDATE inbox_messages INDEXED BY inbox_messages_age SET state = 'p', receipt = NULL, lease_until = NULL, recorded_at = ?3
WHERE (recorded_at, rowid) IN (
    SELECT m.recorded_at, m.rowid FROM json_each(?1) AS g
    CROSS JOIN inbox_messages AS m ON m.consumer = g.value ->> 'consumer' AND {selective m.message_id = g.value ->> 'id'}
    WHERE m.state = ?2);

-- name: cancel_listed
UPDATE inbox_stored AS o
SET consumer = {owner o.consumer}, state = 'canceled', finished_at = ?2, rejections = 0,
    lease_token = NULL, lease_owner = NULL, lease_until = NULL, stripped = 0
WHERE {listed ?1};

-- name: erase_listed
UPDATE inbox_stored AS o SET {erased}, last_error = NULL WHERE {listed ?1};

-- name: delete_listed_attempts
DELETE FROM inbox_schema_attempts
WHERE {selective box = 'inbox'} AND (name, message_id, failed_at) IN (
    SELECT a.name, a.message_id, a.failed_at FROM {attempts} WHERE length(?2) = 0 OR a.tenant_id IN ('', ?2));

-- name: has_throttle_tables
SELECT count(*) > 0, 0 FROM sqlite_master WHERE name IN (trim('inbox_stored_throttles', '"'), trim('inbox_stored_rates', '"'));

-- name: list_consumers_of_tenant
SELECT consumer FROM inbox_stored_rates WHERE tenant_id = ?1
UNION
SELECT consumer FROM inbox_stored_throttles WHERE last_tenant = ?1
ORDER BY consumer;

-- name: clear_last_tenant
UPDATE inbox_stored_throttles SET last_tenant = '' WHERE consumer = ?1 AND last_tenant = ?2;

-- name: delete_rate
DELETE FROM inbox_stored_rates WHERE consumer = ?1 AND tenant_id = ?2;
