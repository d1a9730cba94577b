-- Statements of package record, which reads and changes single rows of inbox_stored, for MySQL and
-- MariaDB.
-- The contracts are in ../postgres/inbox_record.sql.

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

-- name: lock_stored_row
SELECT consumer, message_id, state, tenant_id, COALESCE(idempotency_key, ''), metadata, last_error, rejections, COALESCE(digest, 0)
FROM inbox_stored
WHERE seq = $1 AND (lease_token = $2 OR $2 = '' AND (state <> 'leased' OR lease_until < {now})) FOR UPDATE;

-- name: set_must_run
SELECT MAX(seq) INTO @inbox_held FROM inbox_stored FORCE INDEX (inbox_stored_id)
WHERE consumer = $1 AND message_id = $2 AND NOT must_run
  AND ($3 OR (SELECT f.must_run FROM inbox_failures AS f WHERE f.consumer = {owner $1} AND f.message_id = $2));
UPDATE inbox_stored SET must_run = TRUE WHERE seq = @inbox_held;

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

-- part: not_running
(o.state <> 'leased' OR o.lease_until < {now})

-- The first step omits running messages, because their handlers may have locked the rows.
-- name: lock_stored_rows
{whole} SELECT JSON_ARRAYAGG(o.seq) INTO @inbox_idle FROM {seqs $1} {row inbox_stored} WHERE {not_running};
SELECT o.seq, o.consumer, o.message_id, o.state, o.tenant_id, COALESCE(o.idempotency_key, ''), o.metadata, o.last_error, o.rejections,
       COALESCE(o.digest, 0)
FROM {seqs @inbox_idle} {row inbox_stored} WHERE {not_running} {lock o};

-- name: leave_backlog
SELECT MAX(seq) INTO @inbox_held FROM inbox_stored FORCE INDEX (inbox_stored_id) WHERE consumer = $1 AND message_id = $2;
UPDATE inbox_stored SET ordering_key = NULL, lane = NULL WHERE seq = @inbox_held AND LEFT(lane, LENGTH($3)) = $3;

-- name: delete_stored_row_by_id
SELECT JSON_ARRAYAGG(seq) INTO @inbox_gone FROM inbox_stored FORCE INDEX (inbox_stored_id) WHERE consumer = $1 AND message_id = $2;
DELETE o FROM {seqs @inbox_gone} {row inbox_stored} WHERE o.consumer = $1 AND o.message_id = $2;

-- name: upsert_dead_row
UPDATE inbox_stored AS o FORCE INDEX (inbox_stored_id)
SET o.state = 'dead', o.topic = $3, o.payload = $4, o.metadata = $5, o.last_error = $6, o.rejections = $7, o.tenant_id = $8, o.idempotency_key = $9,
    o.ordering_key = $11, o.lane = NULL, o.content_type = $12, o.source = $13, o.occurred_at = $14, o.finished_at = {now},
    o.must_run = TRUE, o.digest = $10,
    o.erased_at = NULL, o.stripped = FALSE, o.expired_leases = NULL, o.first_expired_at = NULL, o.last_expired_at = NULL
WHERE o.consumer = $1 AND o.message_id = $2;
{number};
INSERT INTO inbox_stored (seq, consumer, message_id, state, topic, payload, metadata, last_error, rejections, tenant_id, idempotency_key, finished_at,
                          must_run, digest, ordering_key, content_type, source, occurred_at)
SELECT {first}, $1, $2, 'dead', $3, $4, $5, $6, $7, $8, $9, {now}, TRUE, $10, $11, $12, $13, $14 {unless_kept};

-- The query skips from one consumer to the next in the index, so its cost does not depend on the number of
-- messages.
-- name: list_queues
{whole} {select_deep} consumer FROM {queues} ORDER BY consumer;

-- name: discard_dead
SELECT o.consumer FROM {seqs $1} {row inbox_stored} WHERE o.state = 'dead' {lock o};
DELETE o FROM {seqs $1} {row inbox_stored} WHERE o.state = 'dead';

-- name: find_stored_rows_by_key
SELECT o.consumer, o.message_id FROM inbox_stored AS o FORCE INDEX (inbox_stored_failed_key)
WHERE o.idempotency_key = $2 AND o.state IN ('accepted', 'leased', 'dead') AND o.tenant_id = $1
  AND (o.state = 'dead' OR RIGHT(o.consumer, LENGTH($4)) = $4)
ORDER BY o.seq LIMIT 100;

-- name: read_content_without_digest
SELECT consumer, message_id, payload, metadata FROM inbox_stored FORCE INDEX (PRIMARY) WHERE seq = $1 AND digest IS NULL AND erased_at IS NULL AND NOT stripped;

-- name: set_digest
UPDATE inbox_stored FORCE INDEX (PRIMARY) SET digest = $2 WHERE seq = $1;
