-- Statements of package subscriber, which delivers stored messages, for MySQL and MariaDB.
-- The contracts are in ../postgres/inbox_subscriber.sql.

-- The rows of the queue g that are in the state {1}.
-- part: polled_rows
SELECT 1 FROM inbox_stored AS o FORCE INDEX (inbox_stored_due) WHERE o.consumer = g.queue AND o.state = '{1}'

-- A correlated subquery cannot use an index range on the due time. To bound the cost, a queue with 100
-- rows in one state is always returned. CASE fixes the order of the checks.
-- name: list_due_queues
SELECT g.n FROM JSON_TABLE($1, '$[*]' COLUMNS (n FOR ORDINALITY, queue VARBINARY(560) PATH '$')) AS g
WHERE CASE
    WHEN ({polled_rows accepted} LIMIT 99, 1) = 1 THEN true
    WHEN ({polled_rows leased} LIMIT 99, 1) = 1 THEN true
    WHEN ({polled_rows accepted} AND (o.due_at <= {now} OR o.ordering_key IS NOT NULL AND {is_retry_queue g.queue}) LIMIT 1) = 1 THEN true
    ELSE ({polled_rows leased} AND o.lease_until < {now} LIMIT 1) = 1
END;

-- name: mark_started
SELECT o.seq FROM {leases} {row inbox_stored} WHERE o.lease_token = g.lease_token AND o.state = 'leased' {lock o};
UPDATE {leases} {row inbox_stored} SET o.lease_owner = REPLACE(o.lease_owner, $2, '') WHERE o.lease_token = g.lease_token AND o.state = 'leased';

-- name: delete_leased_retries
DELETE o FROM {leases} {row inbox_stored} WHERE o.lease_token = g.lease_token AND o.state = 'leased';

-- name: count_expired_leases
SELECT o.seq, o.expired_leases FROM {seqs $1} {row inbox_stored} WHERE o.expired_leases IS NOT NULL;

-- name: back_off_expired_leases
UPDATE {leases} {row inbox_stored}
SET o.state = 'accepted', {unleased}, o.last_error = CASE WHEN NOT {only_waited o} THEN g.error END,
    o.due_at = {now} + g.delay, o.rejections = o.rejections + CASE WHEN {only_waited o} THEN 0 ELSE 1 END,
    o.expired_leases = COALESCE(o.expired_leases, 0) + 1, o.first_expired_at = COALESCE(o.first_expired_at, {now}), o.last_expired_at = {now}
WHERE o.lease_token = g.lease_token;
