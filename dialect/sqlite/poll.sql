-- The poll that the inbox subscribers of a process share, for SQLite.
-- The contracts are in ../postgres/poll.sql.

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
