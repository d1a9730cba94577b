-- Statements that replay or give up a page of stored messages, for SQLite.
-- The contracts are in ../postgres/bulk.sql.
--
-- No row locks are needed, because the transaction holds the database's write lock.

-- Expands ?1, a JSON array of objects, into the table g, and joins the rows s of inbox_stored.
-- part: records
{elements ?1} AS g CROSS JOIN inbox_stored AS s ON {seq s} = g.value ->> 'seq'

-- The column {1} of the inbox row of the row s, or NULL.
-- part: of_inbox_row
(SELECT m.{1} FROM inbox_messages AS m WHERE m.consumer = {owner s.consumer} AND {selective m.message_id = s.message_id})

-- The sequence number of the row in the consumer's other queue that has the ID of the row s, or NULL.
-- part: copy
(SELECT c.seq FROM inbox_stored AS c WHERE c.consumer = {other_queue s.consumer} AND c.message_id = s.message_id)

-- name: lock_stored_rows
SELECT seq, consumer, message_id, state, tenant_id, coalesce(idempotency_key, ''), metadata, last_error, rejections, coalesce(digest, 0)
FROM inbox_stored AS o
WHERE {listed ?1} AND ?2 IS NOT NULL AND (state <> 'leased' OR lease_until < {now});

-- name: read_inbox_states_of_stored
SELECT s.seq, {of_inbox_row state},
       iif(g.value ->> 'keyed', (SELECT m.state FROM inbox_messages AS m
                                 WHERE m.consumer = {owner s.consumer} AND m.tenant_id = s.tenant_id AND m.idempotency_key = s.idempotency_key), NULL),
       {copy} IS NOT NULL
FROM {records};

-- name: insert_inbox_rows_of_stored
INSERT INTO inbox_messages (consumer, message_id, tenant_id, idempotency_key)
SELECT {owner s.consumer}, s.message_id, s.tenant_id, iif(g.value ->> 'keyed', s.idempotency_key, NULL) FROM {records} WHERE true
ON CONFLICT DO NOTHING
RETURNING consumer, message_id;

-- With statistics of an almost empty table, only a named index prevents a scan. The primary key has no
-- name, so this statement and delete_failure_counts_of_stored find their rows again by age.
-- name: delete_inbox_rows_of_stored
DELETE FROM inbox_messages INDEXED BY inbox_messages_age
WHERE (recorded_at, rowid) IN (SELECT {of_inbox_row recorded_at}, {of_inbox_row rowid} FROM {records});

-- name: mark_stored_rows_dead
UPDATE inbox_stored AS o
SET consumer = {owner o.consumer}, state = 'dead', metadata = coalesce(g.value ->> 'metadata', o.metadata), last_error = coalesce(nullif(o.last_error, ''), ?2),
    must_run = 1, due_at = {now}, finished_at = {now}, lease_token = NULL, lease_owner = NULL, lease_until = NULL,
    expired_leases = NULL, first_expired_at = NULL, last_expired_at = NULL
FROM {elements ?1} AS g
WHERE {seq o} = g.value ->> 'seq';

-- name: replay_stored_rows
UPDATE inbox_stored AS o
SET seq = d.number, consumer = d.queue, state = 'accepted', due_at = {now}, attempt = 0, rejections = 0, finished_at = NULL, must_run = 1
FROM (SELECT s.seq AS old, iif(g.value ->> 'broker', {retry_queue s.consumer}, s.consumer) AS queue,
             (SELECT max(seq) FROM inbox_stored) + row_number() OVER (ORDER BY +s.seq) AS number
      FROM {records} WHERE iif(g.value ->> 'broker', {copy} IS NULL, {of_inbox_row state} = 'a')) AS d
WHERE {seq o} = d.old
RETURNING seq, consumer;

-- name: delete_failure_counts_of_stored
DELETE FROM inbox_failures INDEXED BY inbox_failures_age
WHERE (last_failed_at, rowid) IN (SELECT {of_failure last_failed_at}, {of_failure rowid} FROM {records});

-- part: of_failure
(SELECT f.{1} FROM inbox_failures AS f WHERE f.consumer = {owner s.consumer} AND f.message_id = s.message_id)
