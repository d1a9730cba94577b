-- Statements of package record, which reads and changes single rows of inbox_stored, for SQLite.
-- The contracts are in ../postgres/inbox_record.sql.

-- name: find_stored_row
SELECT seq, state FROM inbox_stored WHERE consumer = ?1 AND message_id = ?2;

-- name: read_stored_row
SELECT consumer, message_id, state, tenant_id, coalesce(idempotency_key, ''), metadata, last_error, rejections, coalesce(digest, 0),
       payload, due_at
FROM inbox_stored WHERE seq = ?1;

-- No row lock is needed, because the transaction holds the database's write lock.
-- name: lock_stored_row
SELECT consumer, message_id, state, tenant_id, coalesce(idempotency_key, ''), metadata, last_error, rejections, coalesce(digest, 0)
FROM inbox_stored
WHERE seq = ?1 AND (lease_token = ?2 OR ?2 = '' AND (state <> 'leased' OR lease_until < {now}));

-- name: set_must_run
UPDATE inbox_stored SET must_run = 1
WHERE consumer = ?1 AND message_id = ?2 AND NOT must_run
  AND (?3 OR (SELECT f.must_run FROM inbox_failures AS f WHERE f.consumer = {owner ?1} AND f.message_id = ?2));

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

-- name: lock_stored_rows
SELECT seq, consumer, message_id, state, tenant_id, coalesce(idempotency_key, ''), metadata, last_error, rejections, coalesce(digest, 0)
FROM inbox_stored AS o
WHERE {listed ?1} AND ?2 IS NOT NULL AND (state <> 'leased' OR lease_until < {now});

-- name: leave_backlog
UPDATE inbox_stored SET ordering_key = NULL
WHERE consumer = ?1 AND message_id = ?2 AND substr(ordering_key, 1, length(?3)) = ?3;

-- name: delete_stored_row_by_id
DELETE FROM inbox_stored WHERE consumer = ?1 AND message_id = ?2;

-- name: upsert_dead_row
INSERT INTO inbox_stored (consumer, message_id, state, topic, payload, metadata, last_error, rejections, tenant_id,
                          idempotency_key, finished_at, must_run, digest, ordering_key, content_type, source, occurred_at)
VALUES (?1, ?2, 'dead', ?3, ?4, ?5, ?6, ?7, ?8, ?9, CAST(unixepoch('subsec') * 1000000 AS INTEGER), 1, ?10, ?11, ?12, ?13, ?14)
ON CONFLICT (consumer, message_id) DO UPDATE
SET state = 'dead', topic = excluded.topic, payload = excluded.payload, metadata = excluded.metadata, last_error = excluded.last_error,
    rejections = excluded.rejections, tenant_id = excluded.tenant_id, idempotency_key = excluded.idempotency_key,
    ordering_key = excluded.ordering_key, content_type = excluded.content_type, source = excluded.source, occurred_at = excluded.occurred_at,
    finished_at = excluded.finished_at, must_run = 1, digest = excluded.digest,
    erased_at = NULL, stripped = 0, expired_leases = NULL, first_expired_at = NULL, last_expired_at = NULL;

-- name: list_queues
WITH RECURSIVE {queues}
SELECT name FROM queues WHERE name IS NOT NULL;

-- name: discard_dead
DELETE FROM inbox_stored AS o WHERE {listed ?1} AND state = 'dead' RETURNING consumer;

-- name: find_stored_rows_by_key
SELECT o.consumer, o.message_id FROM inbox_stored AS o
WHERE {by_index o} AND {failed o} AND {other_id o} IN (0, 1) AND o.idempotency_key = ?2 AND o.tenant_id = ?1 AND ?3 > 0
  AND (o.state = 'dead' OR substr(o.consumer, -length(?4)) = ?4)
ORDER BY +o.seq LIMIT 100;

-- name: read_content_without_digest
SELECT consumer, message_id, payload, metadata FROM inbox_stored WHERE seq = ?1 AND digest IS NULL AND erased_at IS NULL AND NOT stripped;

-- name: set_digest
UPDATE inbox_stored SET digest = ?2 WHERE seq = ?1;
