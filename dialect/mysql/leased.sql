-- Statements for leased mode, for MySQL and MariaDB. In leased mode the handler runs outside a
-- transaction, and the message's inbox row holds a lease. The receipt column stores the lease
-- token. Leases expire by the database's clock.

-- The leased inbox rows of the consumer $2 that have the message ID $3, or the tenant $4 and
-- idempotency key $5. It uses UNION because a WHERE clause with OR would read all rows of the
-- consumer.
-- part: holders
SELECT m.consumer, m.message_id, m.lease_until FROM inbox_messages AS m WHERE m.consumer = $2 AND m.message_id = $3 AND m.state = 'l'
    UNION
    SELECT m.consumer, m.message_id, m.lease_until FROM inbox_messages AS k STRAIGHT_JOIN inbox_messages AS m ON m.consumer = k.consumer AND m.message_id = k.owner
    WHERE k.consumer = $2 AND k.message_id = {key $4, 0x00, $5} AND m.state = 'l'

-- Deletes inbox rows whose lease has expired and that have the given message ID or idempotency key,
-- so that the message can be handled again. Returns the number of deleted rows (including the extra
-- rows that reserve idempotency keys), the microseconds that remain of an unexpired lease (0 if
-- there is none), and an empty string.
--
-- Arguments:
--   $1  lock wait timeout (ignored)
--   $2  consumer
--   $3  message ID
--   $4  tenant
--   $5  idempotency key or NULL
--
-- The expired row may belong to another message with the same idempotency key. It is deleted too,
-- because it would otherwise block this message until the other message is redelivered.
-- name: delete_expired_leases
SELECT {as_messages} INTO @inbox_gone FROM ({holders}) AS held WHERE held.lease_until < {now};
DELETE m, k FROM {found @inbox_gone} STRAIGHT_JOIN inbox_messages AS m {of_found m}
{with_key}
WHERE m.state = 'l' AND m.lease_until < {now};
SELECT ROW_COUNT(), (SELECT COALESCE(MAX(GREATEST(0, held.lease_until - {now})), 0) FROM ({holders}) AS held), '';

-- Puts a lease on the inbox row that the begin statement has inserted in this transaction.
--
-- Arguments: $1 consumer, $2 message ID, $3 lease token, $4 lease duration in microseconds.
-- name: acquire_lease
UPDATE inbox_messages SET state = 'l', receipt = $3, lease_until = {now} + $4 WHERE consumer = $1 AND message_id = $2;

-- Sets a lease to expire the given duration from now. It changes no row if the lease token is no
-- longer current.
--
-- Arguments: $1 consumer, $2 message ID, $3 lease token, $4 lease duration in microseconds.
--
-- If the expiry time would stay the same, one microsecond is added. With most driver settings an
-- unchanged row does not count as affected, and the caller would conclude that the lease is lost.
-- name: renew_lease
UPDATE inbox_messages SET lease_until = {now} + $4 + (lease_until = {now} + $4)
WHERE consumer = $1 AND message_id = $2 AND receipt = $3 AND state = 'l';

-- Marks a leased inbox row as processed. It changes no row if the lease token is no longer current.
--
-- Arguments: $1 consumer, $2 message ID, $3 lease token.
-- name: complete_lease
UPDATE inbox_messages SET state = 'p', receipt = NULL, lease_until = NULL, recorded_at = {now}
WHERE consumer = $1 AND message_id = $2 AND receipt = $3 AND state = 'l';

-- Deletes a leased inbox row, so that the next delivery of the message is handled immediately. It
-- deletes nothing if the lease token is no longer current.
--
-- Arguments: $1 consumer, $2 message ID, $3 lease token.
-- name: release_lease
DELETE m, k FROM inbox_messages AS m FORCE INDEX (PRIMARY) {with_key}
WHERE m.consumer = $1 AND m.message_id = $2 AND m.receipt = $3 AND m.state = 'l';
