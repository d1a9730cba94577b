-- Statements of package retries, which makes messages retrying or dead, and replays them, for SQLite.
-- The contracts are in ../postgres/inbox_retries.sql.
--
-- No row locks are needed, because the transaction holds the database's write lock.

-- The row usually exists. Passing its sequence number keeps the INSERT from using up a new one.
-- name: upsert_retry
INSERT INTO inbox_stored (seq, consumer, message_id, topic, payload, metadata, last_error, rejections, tenant_id, idempotency_key,
                          ordering_key, due_at, content_type, source, occurred_at, digest)
VALUES ((SELECT seq FROM inbox_stored WHERE consumer = ?1 AND message_id = ?2),
        ?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, CAST(unixepoch('subsec') * 1000000 AS INTEGER) + ?11, ?12, ?13, ?14, ?15)
ON CONFLICT (consumer, message_id) DO UPDATE
SET state = 'accepted', lease_token = NULL, lease_owner = NULL, lease_until = NULL,
    last_error = excluded.last_error, rejections = excluded.rejections, due_at = excluded.due_at;

-- name: back_off_claimed
UPDATE inbox_stored AS o
SET state = 'accepted', lease_token = NULL, lease_owner = NULL, lease_until = NULL, last_error = g.value ->> 'error',
    rejections = g.value ->> 'failures', due_at = {now} + (g.value ->> 'delay'), must_run = o.must_run OR (g.value ->> 'must_run')
{from_leases}
RETURNING seq;

-- name: insert_blocked
INSERT INTO inbox_stored (consumer, message_id, topic, payload, metadata, tenant_id, idempotency_key, ordering_key, due_at, digest)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, CAST(unixepoch('subsec') * 1000000 AS INTEGER), ?9)
ON CONFLICT (consumer, message_id) DO NOTHING;

-- name: update_stored_row
UPDATE inbox_stored
SET consumer = ?2, state = ?3, tenant_id = ?4, idempotency_key = ?5, metadata = ?6, last_error = ?7, rejections = ?8, due_at = {now} + ?9,
    finished_at = CASE WHEN ?3 = 'dead' THEN {now} END, lease_token = NULL, lease_owner = NULL, lease_until = NULL,
    digest = ?10, must_run = must_run OR ?3 = 'dead',
    expired_leases = CASE WHEN ?3 <> 'dead' THEN expired_leases END,
    first_expired_at = CASE WHEN ?3 <> 'dead' THEN first_expired_at END,
    last_expired_at = CASE WHEN ?3 <> 'dead' THEN last_expired_at END
WHERE seq = ?1;

-- name: replace_message
UPDATE inbox_stored AS o
SET topic = ?3, payload = ?4, metadata = ?5, tenant_id = ?6, idempotency_key = ?7, digest = ?9
WHERE o.consumer = ?1 AND o.message_id = ?2 AND (?8 OR o.payload <> ?4) AND NOT ({edited o});

-- It leaves the inbox row to delete_inbox_row_of_dead.
-- name: mark_claimed_dead
UPDATE inbox_stored
SET state = 'dead', must_run = 1, finished_at = CAST(unixepoch('subsec') * 1000000 AS INTEGER), last_error = ?3, rejections = ?4,
    lease_token = NULL, lease_owner = NULL, lease_until = NULL,
    expired_leases = NULL, first_expired_at = NULL, last_expired_at = NULL
WHERE seq = ?1 AND lease_token = ?2 AND state = 'leased'
RETURNING seq;

-- Deletes the inbox row of the message that mark_claimed_dead has marked as dead, so that a replay or a
-- new Accept of the message is not treated as a duplicate. Returns the message ID. It runs after
-- mark_claimed_dead, with the same arguments.
--
-- Arguments:
--   ?1  sequence number
--   ?2  unused, must not be NULL
--   ?3  unused, must not be NULL
--   ?4  unused, must not be NULL
-- name: delete_inbox_row_of_dead
DELETE FROM inbox_messages
WHERE (consumer, message_id) = (SELECT consumer, message_id FROM inbox_stored WHERE seq = ?1 AND ?2 IS NOT NULL AND ?3 IS NOT NULL AND ?4 IS NOT NULL AND state = 'dead')
  AND state = 'a'
RETURNING message_id;

-- name: insert_replayed_inbox_rows
INSERT INTO inbox_messages (state, consumer, message_id, tenant_id, idempotency_key, digest)
SELECT 'a', o.consumer, o.message_id, o.tenant_id, o.idempotency_key, o.digest FROM inbox_stored AS o
WHERE {listed ?1} AND ?2 IS NOT NULL AND o.state = 'dead'
ORDER BY +o.consumer, +o.message_id
ON CONFLICT DO NOTHING;

-- Expands ?1, a JSON array of objects, into the table g, and joins the rows s of inbox_stored.
-- part: records
{elements ?1} AS g CROSS JOIN inbox_stored AS s ON {seq s} = g.value ->> 'seq'

-- The column {1} of the inbox row of the row s, or NULL.
-- part: of_inbox_row
(SELECT m.{1} FROM inbox_messages AS m WHERE m.consumer = {owner s.consumer} AND {selective m.message_id = s.message_id})

-- The sequence number of the row in the consumer's other queue that has the ID of the row s, or NULL.
-- part: copy
(SELECT c.seq FROM inbox_stored AS c WHERE c.consumer = {other_queue s.consumer} AND c.message_id = s.message_id)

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
