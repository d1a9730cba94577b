-- Statements of package dedup, which deduplicates messages, for SQLite.
-- The contracts are in ../postgres/inbox_dedup.sql.

-- It returns ('fresh', '') if the row was inserted, and no row otherwise.
--
-- A concurrent delivery waits for the database's write lock. The connection's busy timeout limits the
-- wait.
-- name: insert_inbox_row
INSERT INTO inbox_messages (consumer, message_id, tenant_id, idempotency_key, digest)
SELECT ?2, ?3, ?4, ?5, ?6 WHERE ?1 IS NOT NULL
ON CONFLICT DO NOTHING
RETURNING 'fresh', '';

-- name: find_inbox_row
SELECT state, message_id, tenant_id, idempotency_key, digest FROM (
    SELECT state, message_id, tenant_id, idempotency_key, digest, 0 AS by_key FROM inbox_messages WHERE consumer = ?1 AND message_id = ?2
    UNION ALL
    SELECT state, message_id, tenant_id, idempotency_key, digest, 1 FROM inbox_messages WHERE consumer = ?1 AND tenant_id = ?3 AND idempotency_key = ?4
)
ORDER BY state = 'l', by_key DESC
LIMIT 1;

-- name: read_inbox_state
SELECT state FROM inbox_messages WHERE consumer = ?1 AND message_id = ?2;

-- name: find_dead_letter
SELECT seq, payload, metadata, tenant_id, idempotency_key, digest FROM inbox_stored WHERE consumer = ?1 AND message_id = ?2 AND +state = 'dead';

-- name: has_tenant_keys
SELECT 1 FROM inbox_messages
WHERE consumer = ?1 AND tenant_id > '' AND idempotency_key IS NOT NULL
ORDER BY tenant_id, idempotency_key LIMIT 1;

-- name: delete_inbox_row
DELETE FROM inbox_messages WHERE consumer = ?1 AND message_id = ?2;

-- name: set_inbox_row_processed
UPDATE inbox_messages SET state = 'p', receipt = NULL, lease_until = NULL, recorded_at = ?4,
    digest = coalesce(digest, ?5)
WHERE consumer = ?1 AND message_id = ?2 AND state = ?3;

-- Returns the microseconds that remain of the lease on a message, matched by message ID or idempotency
-- key. The result is zero or negative if there is no unexpired lease.
--
-- It runs before delete_expired_leases, with the same arguments, because on SQLite one statement cannot
-- both delete expired rows and return the remaining ones.
-- name: read_lease_left
SELECT coalesce(max(i.lease_until - CAST(unixepoch('subsec') * 1000000 AS INTEGER)), 0)
FROM inbox_messages AS i
WHERE ?1 IS NOT NULL AND i.state = 'l' AND {has_id_or_key};

-- Selects the inbox rows of the consumer ?2 that have the message ID ?3, or the tenant ?4 and the key ?5.
-- part: has_id_or_key
{selective consumer = ?2}
  AND message_id IN (?3, (SELECT k.message_id FROM inbox_messages AS k WHERE k.consumer = ?2 AND k.tenant_id = ?4 AND k.idempotency_key = ?5))

-- It returns the constant row (1, 0, '') for each deleted row, to match the result columns of the other
-- dialects. The separate statement read_lease_left reports the remaining time of an unexpired lease.
-- name: delete_expired_leases
DELETE FROM inbox_messages
WHERE ?1 IS NOT NULL AND state = 'l' AND lease_until < CAST(unixepoch('subsec') * 1000000 AS INTEGER)
  AND {has_id_or_key}
RETURNING 1, 0, '';

-- name: is_retry_leased
SELECT 1 FROM inbox_stored WHERE seq = ?3 AND lease_token = ?4 AND message_id = ?2 AND {owner consumer} = ?1;

-- It returns one row per inserted message: a JSON array that contains its ID, and an empty string.
-- name: insert_inbox_rows
INSERT INTO inbox_messages (consumer, message_id, tenant_id, idempotency_key, digest)
SELECT ?2, value ->> 'id', value ->> 'tenant', value ->> 'key', value ->> 'digest'
FROM json_each(?3)
WHERE ?1 IS NOT NULL
ORDER BY value ->> 'n'
ON CONFLICT DO NOTHING
RETURNING json_array(message_id), '';

-- name: find_inbox_rows
SELECT g.value ->> 'n', m.state, m.message_id, m.tenant_id, m.idempotency_key, m.digest
FROM json_each(?2) AS g CROSS JOIN inbox_messages AS m
WHERE m.consumer = ?1 AND {selective m.message_id = (
    SELECT message_id FROM (
        SELECT state, message_id, 0 AS by_key FROM inbox_messages WHERE consumer = ?1 AND {selective message_id = g.value ->> 'id'}
        UNION ALL
        SELECT state, message_id, 1 FROM inbox_messages WHERE consumer = ?1 AND tenant_id = g.value ->> 'tenant'
          AND {selective idempotency_key = g.value ->> 'key'})
    ORDER BY state = 'l', by_key DESC
    LIMIT 1)};

-- name: read_hook_records
SELECT g.value ->> 'n', m.hook_skipped IS NOT TRUE, m.had_success IS TRUE FROM json_each(?1) AS g
CROSS JOIN inbox_messages AS m ON m.consumer = g.value ->> 'hook' AND {selective m.message_id = g.value ->> 'id'}
UNION ALL
SELECT g.value ->> 'n', 0, 1 FROM json_each(?1) AS g
CROSS JOIN inbox_failures AS f ON f.consumer = g.value ->> 'consumer' AND {selective f.message_id = g.value ->> 'id'}
WHERE f.had_success;

-- It updates only inbox_stored, and returns only the sequence numbers.
-- name: mark_processed
UPDATE inbox_stored AS o
SET state = 'processed', finished_at = CAST(unixepoch('subsec') * 1000000 AS INTEGER),
    lease_token = NULL, lease_owner = NULL, lease_until = NULL,
    expired_leases = NULL, first_expired_at = NULL, last_expired_at = NULL
{from_leases}
RETURNING seq;

-- Marks rows of inbox_messages as processed, and returns their message IDs. It runs with the same argument
-- after mark_processed, which has marked the same messages as processed in inbox_stored.
--
-- Arguments: ?1 JSON array of {seq, lease_token}.
-- name: mark_inbox_rows_processed
UPDATE inbox_messages AS m
SET state = 'p', recorded_at = CAST(unixepoch('subsec') * 1000000 AS INTEGER)
FROM (SELECT o.consumer, o.message_id FROM {elements ?1} AS g CROSS JOIN inbox_stored AS o
      WHERE {seq o} = g.value ->> 'seq' AND o.state = 'processed' LIMIT -1) AS o
WHERE m.consumer = o.consumer AND {selective m.message_id = o.message_id} AND m.state = 'a'
RETURNING message_id;

-- name: has_rows_of_former_name
SELECT count(*) = 10 OR count(*) FILTER (WHERE m.message_id <> ?2 AND m.state IN ('p', 'a') AND coalesce(
    m.recorded_at < (SELECT n.recorded_at FROM inbox_messages AS n WHERE n.consumer = ?1 AND n.message_id = ?2), true)) > 0
FROM (SELECT message_id, state, recorded_at FROM inbox_messages WHERE consumer = ?3 ORDER BY message_id LIMIT 10) AS m;

-- name: find_row_of_former_name
SELECT m.state, m.message_id, m.tenant_id, m.idempotency_key, m.digest FROM (
    SELECT state, message_id, tenant_id, idempotency_key, digest, recorded_at, 0 AS by_key FROM inbox_messages WHERE consumer = ?3 AND {selective message_id = ?4}
    UNION ALL
    SELECT state, message_id, tenant_id, idempotency_key, digest, recorded_at, 1 FROM inbox_messages WHERE consumer = ?3 AND tenant_id = ?5 AND {selective idempotency_key = ?6}
) AS m
WHERE m.state IN ('p', 'a')
  AND m.recorded_at < (SELECT n.recorded_at FROM inbox_messages AS n WHERE n.consumer = ?1 AND n.message_id = ?2)
ORDER BY m.by_key DESC
LIMIT 1;
