-- Statements for leased mode, for PostgreSQL. In leased mode the handler runs outside a
-- transaction, and the message's inbox row holds a lease. The receipt column stores the lease
-- token. Leases expire by the database's clock.

-- Runs before the statements that change one lease. delete_expired_leases runs after use_indexes.
-- name: use_indexes_to_change_lease
{while_small 10, ARRAY['inbox_messages']};

-- Deletes inbox rows whose lease has expired and that have the given message ID or idempotency key,
-- so that the message can be handled again. Returns the number of deleted rows, the microseconds
-- that remain of an unexpired lease (0 if there is none), and the restored lock_timeout.
--
-- Arguments:
--   $1  lock wait timeout, such as '5000ms'
--   $2  consumer
--   $3  message ID
--   $4  tenant
--   $5  idempotency key or NULL
--
-- The expired row may belong to another message with the same idempotency key. It is deleted too, because
-- it would otherwise block this message until the other message is redelivered. The lock wait is limited
-- in the same way as in insert_inbox_row in inbox.sql.
-- name: delete_expired_leases
WITH {bound}, same AS MATERIALIZED (
    SELECT consumer, message_id, state, lease_until FROM {row_by_id m.consumer = $2::text AND m.message_id BETWEEN $3::text AND $3::text}
    UNION ALL
    SELECT consumer, message_id, state, lease_until
    FROM {row_by_key m.consumer = $2::text AND m.tenant_id = $4::text AND m.idempotency_key BETWEEN $5::text AND $5::text}
), expired AS (
    DELETE FROM inbox_messages AS i USING bound, same
    WHERE i.consumer = ANY (ARRAY[same.consumer]) AND i.message_id = same.message_id
      AND i.state = 'l' AND (i.lease_until >= clock_timestamp()) IS NOT TRUE
    RETURNING 1
)
SELECT (SELECT count(*) FROM expired),
       (SELECT coalesce(max(greatest(0, (extract(epoch FROM lease_until - clock_timestamp()) * 1000000)::bigint)), 0) FROM same WHERE state = 'l'),
       set_config('lock_timeout', (SELECT before FROM bound), true);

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
