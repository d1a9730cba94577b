-- Statements of package failures, which counts failed deliveries, for PostgreSQL.
--
-- A failure record is a message's row in inbox_failures, which holds its failure count.

-- Records a failed delivery of each message. A new failure record starts at 1. Returns each message's ID,
-- its number of failed deliveries, and the microseconds since its first failure.
--
-- Arguments:
--   $1  consumer
--   $2  JSON array of {id, topic, error, must_run}, with distinct IDs. must_run is 1 if the handler has
--       failed, and otherwise 0.
--   $3  increment: 1, or 0 if the deliveries are already counted or must not count
--
-- Handler transactions never write inbox_failures, so this statement waits only briefly, for
-- another update of the same failure record.
-- name: increment_failure_counts
INSERT INTO inbox_failures AS f (consumer, message_id, topic, attempts, last_error, must_run)
SELECT $1::text, g.id, g.topic, 1, g.error, g.must_run = 1
FROM json_to_recordset($2::text::json) AS g(id text, topic text, error text, must_run int)
ON CONFLICT (consumer, message_id) DO UPDATE
SET topic = excluded.topic, attempts = f.attempts + $3::int, last_error = excluded.last_error, last_failed_at = now(),
    must_run = f.must_run OR excluded.must_run
RETURNING message_id, attempts, (extract(epoch FROM now() - first_failed_at) * 1000000)::bigint;

-- Decrements a message's failure count. The library may count a delivery as failed before the
-- handler runs, so that a crash counts as an attempt. This statement takes that back if the
-- delivery should not count. It changes nothing if the count is 1 (see delete_failure_count_of_one).
--
-- Arguments: $1 consumer, $2 message ID.
-- name: decrement_failure_count
UPDATE inbox_failures SET attempts = attempts - 1 WHERE consumer = $1 AND message_id = $2 AND attempts > 1;

-- Deletes a message's failure record if its failure count is 1. This takes back a failure that was
-- counted before the handler ran, in case of a crash, when the delivery ended without failing.
--
-- Arguments: $1 consumer, $2 message ID.
-- name: delete_failure_count_of_one
DELETE FROM inbox_failures WHERE consumer = $1 AND message_id = $2 AND attempts = 1;

-- Returns a message's number of failed deliveries, or no row if it has no failure record. It can
-- run in a handler's transaction, so it must not lock the record.
--
-- Arguments: $1 consumer, $2 message ID.
-- name: read_failure_count
SELECT attempts FROM inbox_failures, {by_index} WHERE consumer = $1 AND message_id BETWEEN $2 AND $2 ORDER BY message_id LIMIT 1;

-- Returns had_success, which only an earlier release sets, or no row if the message has no failure record.
-- It locks the record.
--
-- Arguments: $1 consumer, $2 message ID.
-- name: read_had_success
SELECT had_success FROM inbox_failures WHERE consumer = $1 AND message_id = $2 FOR UPDATE;

-- Deletes a message's failure record.
--
-- Arguments: $1 consumer, $2 message ID.
-- name: delete_failure_count
DELETE FROM inbox_failures WHERE consumer = $1 AND message_id = $2;

-- Moves the first failure of each of a consumer's messages forward by the length of a pause that ends
-- now, so that the pause does not count toward the message's grace period.
--
-- Arguments: $1 consumer, $2 start of the pause, in microseconds since the Unix epoch.
-- name: extend_grace
UPDATE inbox_failures
SET first_failed_at = least(now(), first_failed_at + (now() - (timestamptz 'epoch' + $2::bigint * interval '1 microsecond')))
WHERE consumer = $1::text;

-- Locks a row of inbox_stored and returns it if the lease is still held. Returns no row if another
-- transaction has locked it.
--
-- Arguments: $1 sequence number, $2 lease token.
-- name: lock_leased
SELECT seq FROM inbox_stored WHERE seq = $1::bigint AND lease_token = $2::text AND state = 'leased' FOR UPDATE SKIP LOCKED;

-- Sets must_run in the rows of inbox_stored whose lease tokens are still current.
--
-- Arguments: $1 JSON array of {seq, lease_token}.
-- name: set_must_run_of_leased
WITH g AS MATERIALIZED (
    SELECT * FROM json_to_recordset($1::text::json) AS l(seq bigint, lease_token text)
)
UPDATE inbox_stored AS o SET must_run = true
FROM g
WHERE o.seq = ANY (ARRAY(SELECT seq FROM g)) AND o.seq = g.seq AND o.lease_token = g.lease_token AND NOT o.must_run;
