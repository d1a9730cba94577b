-- Statements of package cancel, which cancels and reschedules stored messages, for MySQL and MariaDB.
-- The contracts are in ../postgres/inbox_cancel.sql.

-- name: lock_row_in_state
SELECT metadata FROM inbox_stored FORCE INDEX (PRIMARY) WHERE seq = $1 AND state = $2 FOR UPDATE;

-- name: release_unstarted_claim
SELECT JSON_ARRAYAGG(seq) INTO @inbox_held
FROM (SELECT seq FROM inbox_stored FORCE INDEX (PRIMARY) WHERE seq = $1 AND INSTR(lease_owner, $2) > 0 FOR UPDATE SKIP LOCKED) AS held;
UPDATE {seqs @inbox_held} {row inbox_stored} SET o.state = 'accepted', o.attempt = o.attempt - 1, {unleased};

-- name: reschedule_stored_row
UPDATE inbox_stored SET due_at = $2 WHERE seq = $1;

-- The first two steps delete the failure count if the message first failed after the transaction's
-- snapshot. The caller deletes only a count that it can see.
-- name: cancel_stored_row
SELECT MAX(rejections) INTO @inbox_found FROM inbox_stored WHERE seq = $1;
DELETE f FROM inbox_stored AS o FORCE INDEX (PRIMARY)
STRAIGHT_JOIN inbox_failures AS f FORCE INDEX (PRIMARY) ON f.consumer = $2 AND f.message_id = IF(@inbox_found = 0 AND o.rejections > 0, o.message_id, NULL)
WHERE o.seq = $1;
UPDATE inbox_stored
SET consumer = $2, state = 'canceled', finished_at = $3, rejections = 0, lane = NULL,
    lease_token = NULL, lease_owner = NULL, lease_until = NULL, erased_at = NULL, stripped = FALSE,
    expired_leases = NULL, first_expired_at = NULL, last_expired_at = NULL
WHERE seq = $1;
