-- Statements of package leases, which implements leased mode, for PostgreSQL.
--
-- In leased mode the handler runs outside a transaction, and the message's inbox row holds a lease. The
-- receipt column stores the lease token. Leases expire by the database's clock.

-- Runs before the statements that change one lease. delete_expired_leases runs after use_indexes.
-- name: use_indexes_to_change_lease
{while_small 10, ARRAY['inbox_messages']};

-- Puts a lease on the inbox row that insert_inbox_row has inserted in this transaction.
--
-- Arguments: $1 consumer, $2 message ID, $3 lease token, $4 lease duration in microseconds.
-- name: acquire_lease
UPDATE inbox_messages
SET state = 'l', receipt = $3, lease_until = clock_timestamp() + $4 * interval '1 microsecond'
WHERE consumer = $1 AND message_id = $2;

-- Sets a lease to expire the given duration from now. It changes no row if the lease token is no
-- longer current.
--
-- Arguments: $1 consumer, $2 message ID, $3 lease token, $4 lease duration in microseconds.
-- name: renew_lease
UPDATE inbox_messages
SET lease_until = clock_timestamp() + $4 * interval '1 microsecond'
WHERE consumer = $1 AND message_id = $2 AND receipt = $3 AND state = 'l';

-- Marks a leased inbox row as processed. It changes no row if the lease token is no longer current.
--
-- Arguments: $1 consumer, $2 message ID, $3 lease token.
-- name: complete_lease
UPDATE inbox_messages
SET state = 'p', receipt = NULL, lease_until = NULL, recorded_at = now()
WHERE consumer = $1 AND message_id = $2 AND receipt = $3 AND state = 'l';

-- Deletes a leased inbox row, so that the next delivery of the message is handled immediately. It
-- deletes nothing if the lease token is no longer current.
--
-- Arguments: $1 consumer, $2 message ID, $3 lease token.
-- name: release_lease
DELETE FROM inbox_messages
WHERE consumer = $1 AND message_id = $2 AND receipt = $3 AND state = 'l';
