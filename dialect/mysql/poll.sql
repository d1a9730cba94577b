-- The poll that the inbox subscribers of a process share, for MySQL and MariaDB.
-- The contracts are in ../postgres/poll.sql.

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
