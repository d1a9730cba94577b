-- Statements that read stored messages and change their state in place, for MySQL and MariaDB.
-- The contracts are in ../postgres/lifecycle.sql.

-- The table that this file's statements work on. Shared SQL fragments in parts.sql refer to it as
-- {table}.
-- part: table
inbox_stored

-- name: find_stored_row
SELECT seq, state FROM inbox_stored FORCE INDEX (inbox_stored_id) WHERE consumer = $1 AND message_id = $2;

-- name: read_stored_row
SELECT consumer, message_id, state, tenant_id, COALESCE(idempotency_key, ''), metadata, last_error, rejections, COALESCE(digest, 0),
       payload, due_at
FROM inbox_stored WHERE seq = $1;

-- name: is_retry_leased
SELECT 1 FROM inbox_stored WHERE seq = $3 AND lease_token = $4 AND message_id = $2 AND {owner consumer} = $1;

-- name: lock_stored_row
SELECT consumer, message_id, state, tenant_id, COALESCE(idempotency_key, ''), metadata, last_error, rejections, COALESCE(digest, 0)
FROM inbox_stored
WHERE seq = $1 AND (lease_token = $2 OR $2 = '' AND (state <> 'leased' OR lease_until < {now})) FOR UPDATE;

-- name: update_stored_row
UPDATE inbox_stored AS o
SET o.consumer = $2, o.state = $3, o.tenant_id = $4, o.idempotency_key = $5, o.metadata = $6, o.last_error = $7, o.rejections = $8,
    o.due_at = {now} + $9, o.finished_at = IF($3 = 'dead', {now}, NULL), o.lane = IF($3 = 'dead', NULL, o.ordering_key), {unleased},
    o.digest = $10, o.must_run = o.must_run OR $3 = 'dead',
    o.expired_leases = CASE WHEN $3 <> 'dead' THEN o.expired_leases END,
    o.first_expired_at = CASE WHEN $3 <> 'dead' THEN o.first_expired_at END,
    o.last_expired_at = CASE WHEN $3 <> 'dead' THEN o.last_expired_at END
WHERE o.seq = $1;

-- name: set_must_run
SELECT MAX(seq) INTO @inbox_held FROM inbox_stored FORCE INDEX (inbox_stored_id)
WHERE consumer = $1 AND message_id = $2 AND NOT must_run AND (LENGTH($3) = 0 OR lease_token = $3)
  AND ($4 OR (SELECT f.must_run FROM inbox_failures AS f WHERE f.consumer = {owner $1} AND f.message_id = $2));
UPDATE inbox_stored SET must_run = TRUE WHERE seq = @inbox_held;

-- name: read_failing_duration
SELECT {now} - first_failed_at FROM inbox_failures WHERE consumer = $1 AND message_id = $2;

-- It examines only rows that have failed, at most $2 in total.
-- name: count_retrying
SELECT COUNT(*) FROM (
    SELECT rejections FROM inbox_stored FORCE INDEX (inbox_stored_failed) WHERE consumer = $1 AND state = 'accepted' AND last_error IS NOT NULL LIMIT $2
) AS o WHERE rejections > 0;

-- $2 limits the rows that it counts, instead of those that it examines.
-- name: count_by_topic
SELECT topic, COUNT(*) - COUNT(dead), COUNT(dead) FROM (
    (SELECT o.topic, NULL AS dead FROM inbox_stored AS o FORCE INDEX (inbox_stored_due) WHERE o.consumer = {retry_queue $1} AND NOT {any_topic o} LIMIT $2)
    UNION ALL
    (SELECT o.topic, 1 FROM inbox_stored AS o FORCE INDEX (inbox_stored_due)
     WHERE o.consumer = $1 AND o.state = 'dead' AND o.topic <> '' AND {from_broker o}
       AND (SELECT {same_message o} FROM inbox_messages AS m WHERE (m.consumer, m.message_id) = (o.consumer, o.message_id)) IS NOT TRUE LIMIT $2)
) AS found GROUP BY topic ORDER BY topic;

-- name: replace_message
SET @inbox_payload = $4;
UPDATE inbox_stored AS o FORCE INDEX (inbox_stored_id)
SET topic = $3, payload = @inbox_payload, metadata = $5, tenant_id = $6, idempotency_key = $7, digest = $9
WHERE o.consumer = $1 AND o.message_id = $2 AND ($8 OR o.payload <> @inbox_payload) AND NOT ({edited o});
SET @inbox_payload = NULL;

-- name: find_copies
SELECT message_id, metadata FROM inbox_stored FORCE INDEX (inbox_stored_id) WHERE consumer = $1 AND message_id >= $2 AND message_id < $3;

-- name: find_unprocessed
SELECT seq, state, payload, metadata FROM inbox_stored FORCE INDEX (inbox_stored_id) WHERE consumer = $1 AND message_id = $2 AND state NOT IN ('processed', 'canceled');

-- name: relabel_stored_row
UPDATE inbox_stored AS o SET o.message_id = $2, o.metadata = $3, o.last_error = $4 WHERE o.seq = $1;

-- name: delete_stored_row
DELETE FROM inbox_stored WHERE seq = $1;

-- name: set_stored_identity
UPDATE inbox_stored
SET message_id = $2, idempotency_key = $3, metadata = $4, last_error = $5, digest = $6
WHERE seq = $1;

-- It counts statements, because MySQL's counters of rows include the temporary tables of a query. MySQL's
-- performance_schema omits the counters of statements.
-- name: count_writes
SHOW SESSION STATUS WHERE Variable_name IN ('Com_insert', 'Com_insert_select', 'Com_replace', 'Com_replace_select',
    'Com_update', 'Com_update_multi', 'Com_delete', 'Com_delete_multi', 'Com_load');
