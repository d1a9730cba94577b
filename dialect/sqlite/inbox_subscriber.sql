-- Statements of package subscriber, which delivers stored messages, for SQLite.
-- The contracts are in ../postgres/inbox_subscriber.sql.

-- A due time that another program has written as text counts as due.
-- name: list_due_queues
WITH {ranges 'accepted'}
SELECT g.key + 1 FROM json_each(?1) AS g
WHERE {unkeyed_due}
   OR EXISTS (SELECT 1 FROM ranges AS r CROSS JOIN inbox_stored AS o WHERE o.consumer = g.value AND {has_key o} AND {in_range})
   OR {is_retry_queue g.value} AND EXISTS (SELECT 1 FROM inbox_stored AS o WHERE {selective o.consumer = g.value} AND o.state = 'accepted' AND {has_key o});

-- Whether the queue g has a claimable row without an ordering key.
-- part: unkeyed_due
EXISTS (SELECT 1 FROM inbox_stored AS o
           WHERE {selective o.consumer = g.value} AND o.state = 'accepted' AND o.ordering_key IS NULL AND o.due_at <= {now})
OR EXISTS (SELECT 1 FROM inbox_stored AS o
           WHERE {selective o.consumer = g.value} AND o.state = 'accepted' AND o.ordering_key IS NULL AND o.due_at >= '')
OR EXISTS (SELECT 1 FROM inbox_stored AS o
           WHERE {selective o.consumer = g.value} AND o.state = 'leased' AND o.ordering_key IS NULL AND o.lease_until < {now})

-- name: mark_started
UPDATE inbox_stored AS o SET lease_owner = replace(lease_owner, ?2, '')
{from_leases}
RETURNING seq;

-- name: delete_leased_retries
DELETE FROM inbox_stored AS o
WHERE {seq o} IN (SELECT g.value ->> 'seq' FROM json_each(?1) AS g) AND state = 'leased'
  AND (+seq, lease_token) IN (SELECT g.value ->> 'seq', g.value ->> 'lease_token' FROM json_each(?1) AS g);

-- name: count_expired_leases
SELECT seq, expired_leases FROM inbox_stored AS o WHERE {listed ?1} AND expired_leases IS NOT NULL;

-- name: back_off_expired_leases
UPDATE inbox_stored AS o
SET state = 'accepted', lease_token = NULL, lease_owner = NULL, lease_until = NULL, last_error = CASE WHEN NOT {only_waited o} THEN g.value ->> 'error' END,
    due_at = {now} + (g.value ->> 'delay'), rejections = o.rejections + CASE WHEN {only_waited o} THEN 0 ELSE 1 END,
    expired_leases = coalesce(o.expired_leases, 0) + 1, first_expired_at = coalesce(o.first_expired_at, {now}), last_expired_at = {now}
{from_leases};
