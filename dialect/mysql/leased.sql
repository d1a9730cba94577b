-- Statements for leased mode, for MySQL and MariaDB.
-- The contracts are in ../postgres/leased.sql.

-- The leased inbox rows of the consumer $2 that have the message ID $3, or the tenant $4 and
-- idempotency key $5. It uses UNION because a WHERE clause with OR would read all rows of the
-- consumer.
-- part: holders
SELECT m.consumer, m.message_id, m.lease_until FROM inbox_messages AS m WHERE m.consumer = $2 AND m.message_id = $3 AND m.state = 'l'
    UNION
    SELECT m.consumer, m.message_id, m.lease_until FROM inbox_messages AS k STRAIGHT_JOIN inbox_messages AS m ON m.consumer = k.consumer AND m.message_id = k.owner
    WHERE k.consumer = $2 AND k.message_id = {key $4, 0x00, $5} AND m.state = 'l'

-- The number of deleted rows includes the extra rows that reserve idempotency keys.
-- name: delete_expired_leases
SELECT {as_messages} INTO @inbox_gone FROM ({holders}) AS held WHERE held.lease_until < {now};
DELETE m, k FROM {found @inbox_gone} STRAIGHT_JOIN inbox_messages AS m {of_found m}
{with_key}
WHERE m.state = 'l' AND m.lease_until < {now};
SELECT ROW_COUNT(), (SELECT COALESCE(MAX(GREATEST(0, held.lease_until - {now})), 0) FROM ({holders}) AS held), '';

-- name: acquire_lease
UPDATE inbox_messages SET state = 'l', receipt = $3, lease_until = {now} + $4 WHERE consumer = $1 AND message_id = $2;

-- If the expiry time would stay the same, one microsecond is added. With most driver settings an unchanged
-- row does not count as affected, and the caller would conclude that the lease is lost.
-- name: renew_lease
UPDATE inbox_messages SET lease_until = {now} + $4 + (lease_until = {now} + $4)
WHERE consumer = $1 AND message_id = $2 AND receipt = $3 AND state = 'l';

-- name: complete_lease
UPDATE inbox_messages SET state = 'p', receipt = NULL, lease_until = NULL, recorded_at = {now}
WHERE consumer = $1 AND message_id = $2 AND receipt = $3 AND state = 'l';

-- name: release_lease
DELETE m, k FROM inbox_messages AS m FORCE INDEX (PRIMARY) {with_key}
WHERE m.consumer = $1 AND m.message_id = $2 AND m.receipt = $3 AND m.state = 'l';
