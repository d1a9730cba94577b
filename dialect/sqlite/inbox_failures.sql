-- Statements of package failures, which counts failed deliveries, for SQLite.
-- The contracts are in ../postgres/inbox_failures.sql.

-- Without a WHERE clause, the parser would take ON CONFLICT for the condition of a join.
-- name: increment_failure_counts
INSERT INTO inbox_failures AS f (consumer, message_id, topic, attempts, last_error, must_run)
SELECT ?1, g.value ->> 'id', g.value ->> 'topic', 1, g.value ->> 'error', g.value ->> 'must_run' FROM json_each(?2) AS g WHERE true
ON CONFLICT (consumer, message_id) DO UPDATE
SET topic = excluded.topic, attempts = f.attempts + ?3, last_error = excluded.last_error, last_failed_at = excluded.last_failed_at,
    must_run = f.must_run OR excluded.must_run
RETURNING message_id, attempts, {now} - first_failed_at;

-- name: decrement_failure_count
UPDATE inbox_failures SET attempts = attempts - 1 WHERE consumer = ?1 AND message_id = ?2 AND attempts > 1;

-- name: delete_failure_count_of_one
DELETE FROM inbox_failures WHERE consumer = ?1 AND message_id = ?2 AND attempts = 1;

-- name: read_failure_count
SELECT attempts FROM inbox_failures WHERE consumer = ?1 AND message_id = ?2;

-- name: read_had_success
SELECT had_success FROM inbox_failures WHERE consumer = ?1 AND message_id = ?2;

-- name: delete_failure_count
DELETE FROM inbox_failures WHERE consumer = ?1 AND message_id = ?2;

-- name: extend_grace
UPDATE inbox_failures SET first_failed_at = min({now}, first_failed_at + {now} - ?2) WHERE {selective consumer = ?1};

-- name: lock_leased
SELECT seq FROM inbox_stored WHERE seq = ?1 AND lease_token = ?2 AND state = 'leased';

-- name: set_must_run_of_leased
UPDATE inbox_stored AS o SET must_run = 1
{from_leases} AND NOT o.must_run;
