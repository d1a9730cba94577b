-- The poll that the inbox subscribers of a process share, for PostgreSQL.

-- Sets the planner options for the poll that follows in the same transaction.
-- name: use_indexes_to_poll
SELECT {use_indexes};

-- part: without_key
SELECT g.n FROM json_array_elements_text($1::text::json) WITH ORDINALITY AS g(queue, n)
WHERE (SELECT o.due_at FROM inbox_stored AS o
       WHERE o.consumer = g.queue AND o.state = 'accepted' AND o.ordering_key IS NULL
       ORDER BY o.due_at, o.seq LIMIT 1) <= now()
   OR (SELECT o.lease_until FROM inbox_stored AS o
       WHERE o.consumer = g.queue AND o.state = 'leased' AND o.ordering_key IS NULL
       ORDER BY o.lease_until, o.seq LIMIT 1) < now()

-- Returns the positions, counted from 1, of the queues in which a claim may find rows. It must
-- include every queue in which claim_marked of stored.sql would find one. Including other queues
-- costs only a needless claim.
--
-- Arguments: $1 JSON array of queue names.
--
-- A retry queue with any row that has an ordering key is always returned; see or_duplicate in
-- stored.sql.
-- name: list_due_queues
{without_key}
   OR (SELECT o.due_at <= now() OR {is_retry_queue g.queue} FROM inbox_stored AS o
       WHERE o.consumer = g.queue AND o.state = 'accepted' AND {open_keyed o} ORDER BY {free_at o} LIMIT 1)
   OR (SELECT true FROM inbox_stored AS o
       WHERE o.consumer = g.queue AND o.state = 'leased' AND {open_keyed o} AND {free_at o} < now() ORDER BY {free_at o} LIMIT 1);
