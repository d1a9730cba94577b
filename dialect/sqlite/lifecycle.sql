-- Statements that read stored messages and change their state in place, for SQLite.
-- The contracts are in ../postgres/lifecycle.sql.

-- name: find_stored_row
SELECT seq, state FROM inbox_stored WHERE consumer = ?1 AND message_id = ?2;

-- name: read_stored_row
SELECT consumer, message_id, state, tenant_id, coalesce(idempotency_key, ''), metadata, last_error, rejections, coalesce(digest, 0),
       payload, due_at
FROM inbox_stored WHERE seq = ?1;

-- name: is_retry_leased
SELECT 1 FROM inbox_stored WHERE seq = ?3 AND lease_token = ?4 AND message_id = ?2 AND {owner consumer} = ?1;

-- No row lock is needed, because the transaction holds the database's write lock.
-- name: lock_stored_row
SELECT consumer, message_id, state, tenant_id, coalesce(idempotency_key, ''), metadata, last_error, rejections, coalesce(digest, 0)
FROM inbox_stored
WHERE seq = ?1 AND (lease_token = ?2 OR ?2 = '' AND (state <> 'leased' OR lease_until < {now}));

-- name: update_stored_row
UPDATE inbox_stored
SET consumer = ?2, state = ?3, tenant_id = ?4, idempotency_key = ?5, metadata = ?6, last_error = ?7, rejections = ?8, due_at = {now} + ?9,
    finished_at = CASE WHEN ?3 = 'dead' THEN {now} END, lease_token = NULL, lease_owner = NULL, lease_until = NULL,
    digest = ?10, must_run = must_run OR ?3 = 'dead',
    expired_leases = CASE WHEN ?3 <> 'dead' THEN expired_leases END,
    first_expired_at = CASE WHEN ?3 <> 'dead' THEN first_expired_at END,
    last_expired_at = CASE WHEN ?3 <> 'dead' THEN last_expired_at END
WHERE seq = ?1;

-- name: set_must_run
UPDATE inbox_stored SET must_run = 1
WHERE consumer = ?1 AND message_id = ?2 AND NOT must_run AND (?3 = '' OR lease_token = ?3)
  AND (?4 OR (SELECT f.must_run FROM inbox_failures AS f WHERE f.consumer = {owner ?1} AND f.message_id = ?2));

-- name: read_failing_duration
SELECT {now} - first_failed_at FROM inbox_failures WHERE consumer = ?1 AND message_id = ?2;

-- It examines only rows that have failed. Those that were replayed since then are not counted.
-- name: count_retrying
SELECT count(*) FROM (
    SELECT o.rejections FROM inbox_stored AS o WHERE {selective o.consumer = ?1} AND o.state = 'accepted' AND {failed o} LIMIT 2 * ?2
) WHERE rejections > 0;

-- ?2 limits the rows that it counts, instead of those that it examines.
-- name: count_by_topic
{by_topic {selective o.consumer = ?1} AND {failed o}};

-- The body of count_by_topic. {1} selects the consumer's rows, and decides which index finds the dead ones.
-- part: by_topic
SELECT topic, count(*) - sum(dead), sum(dead) FROM (
    SELECT * FROM (SELECT o.topic, 0 AS dead FROM inbox_stored AS o WHERE {selective o.consumer = {retry_queue ?1}} AND NOT {any_topic o} LIMIT ?2)
    UNION ALL
    SELECT * FROM (SELECT o.topic, 1 FROM inbox_stored AS o
                   WHERE {1} AND o.state = 'dead' AND o.topic <> '' AND {from_broker o}
                     AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id AND {same_message o})
                   LIMIT ?2)
) GROUP BY topic ORDER BY topic

-- name: replace_message
UPDATE inbox_stored AS o
SET topic = ?3, payload = ?4, metadata = ?5, tenant_id = ?6, idempotency_key = ?7, digest = ?9
WHERE o.consumer = ?1 AND o.message_id = ?2 AND (?8 OR o.payload <> ?4) AND NOT ({edited o});

-- name: find_copies
SELECT message_id, metadata FROM inbox_stored WHERE {selective consumer = ?1} AND message_id >= ?2 AND message_id < ?3;

-- name: find_unprocessed
SELECT seq, state, payload, metadata FROM inbox_stored WHERE consumer = ?1 AND message_id = ?2 AND state NOT IN ('processed', 'canceled');

-- name: relabel_stored_row
UPDATE inbox_stored SET message_id = ?2, metadata = ?3, last_error = ?4 WHERE seq = ?1;

-- name: delete_stored_row
DELETE FROM inbox_stored WHERE seq = ?1;

-- name: set_stored_identity
UPDATE inbox_stored
SET message_id = ?2, idempotency_key = ?3, metadata = ?4, last_error = ?5, digest = ?6
WHERE seq = ?1;

-- SQLite counts the changed rows of each connection.
-- name: count_writes
SELECT 'writes', total_changes();
