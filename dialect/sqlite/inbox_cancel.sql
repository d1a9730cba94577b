-- Statements of package cancel, which cancels and reschedules stored messages, for SQLite.
-- The contracts are in ../postgres/inbox_cancel.sql.

-- name: lock_row_in_state
SELECT metadata FROM inbox_stored WHERE seq = ?1 AND state = ?2;

-- name: release_unstarted_claim
UPDATE inbox_stored SET state = 'accepted', attempt = attempt - 1, lease_token = NULL, lease_owner = NULL, lease_until = NULL
WHERE seq = ?1 AND instr(lease_owner, ?2) > 0;

-- name: reschedule_stored_row
UPDATE inbox_stored SET due_at = ?2 WHERE seq = ?1;

-- name: cancel_stored_row
UPDATE inbox_stored
SET consumer = ?2, state = 'canceled', finished_at = ?3, rejections = 0,
    lease_token = NULL, lease_owner = NULL, lease_until = NULL, erased_at = NULL, stripped = 0,
    expired_leases = NULL, first_expired_at = NULL, last_expired_at = NULL
WHERE seq = ?1;
