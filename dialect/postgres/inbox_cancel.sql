-- Statements of package cancel, which cancels and reschedules stored messages, for PostgreSQL.
--
-- Times are microseconds since the Unix epoch.

-- Locks a row and returns its metadata. It returns no row if the state has changed.
--
-- Arguments: $1 sequence number, $2 expected state.
-- name: lock_row_in_state
SELECT metadata FROM inbox_stored WHERE seq = $1::bigint AND state = $2::text FOR UPDATE;

-- Ends the lease of a message that is claimed but has not started, and takes back the claim's count. It
-- affects no row if the lease owner lacks the suffix (see mark_started in inbox_subscriber.sql), or if the
-- row is locked, as it is by the transaction of its handler.
--
-- Arguments: $1 sequence number, $2 suffix.
-- name: release_unstarted_claim
UPDATE inbox_stored SET state = 'accepted', attempt = attempt - 1, lease_token = NULL, lease_owner = NULL, lease_until = NULL
WHERE seq = (SELECT seq FROM inbox_stored WHERE seq = $1::bigint AND strpos(lease_owner, $2::text) > 0 FOR UPDATE SKIP LOCKED);

-- Sets the due time of a locked row.
--
-- Arguments: $1 sequence number, $2 due time.
-- name: reschedule_stored_row
UPDATE inbox_stored SET due_at = 'epoch'::timestamptz + $2::bigint * interval '1 microsecond' WHERE seq = $1::bigint;

-- Cancels a locked row, ends its lease and moves it to its consumer's main queue.
--
-- Arguments: $1 sequence number, $2 consumer, $3 time of the cancellation.
-- name: cancel_stored_row
UPDATE inbox_stored
SET consumer = $2::text, state = 'canceled', finished_at = 'epoch'::timestamptz + $3::bigint * interval '1 microsecond', rejections = 0,
    lease_token = NULL, lease_owner = NULL, lease_until = NULL, erased_at = NULL, stripped = false,
    expired_leases = NULL, first_expired_at = NULL, last_expired_at = NULL
WHERE seq = $1::bigint;
