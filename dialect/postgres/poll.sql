-- The poll that the inbox subscribers of a process share, for PostgreSQL.

-- Keeps the poll statement that follows on its indexes. See before_claim in outbox.sql.
-- name: before_poll
SELECT set_config('jit', 'off', true), set_config('plan_cache_mode', 'force_generic_plan', true),
       set_config('enable_seqscan', 'off', true), set_config('enable_bitmapscan', 'off', true),
       set_config('enable_sort', 'off', true);

-- Returns the positions, counted from 1, of the queues in which a claim may find rows. It must
-- include every queue in which claim_marked of stored.sql would find one. Including other queues
-- costs only a needless claim.
--
-- Arguments: $1 JSON array of queue names.
--
-- No index orders the rows with an ordering key by due time. To bound the cost, a queue with 100
-- such rows is always returned. So is a retry queue with any; see or_duplicate in stored.sql.
-- name: poll
SELECT g.n FROM json_array_elements_text($1::text::json) WITH ORDINALITY AS g(queue, n)
WHERE (SELECT o.due_at FROM inbox_stored AS o
       WHERE o.consumer = g.queue AND o.state = 'accepted' AND o.ordering_key IS NULL
       ORDER BY o.due_at, o.seq LIMIT 1) <= now()
   OR (SELECT o.lease_until FROM inbox_stored AS o
       WHERE o.consumer = g.queue AND o.state = 'leased' AND o.ordering_key IS NULL
       ORDER BY o.lease_until, o.seq LIMIT 1) < now()
   OR (SELECT count(*) = 100 OR bool_or(CASE k.state WHEN 'accepted' THEN k.due_at <= now() OR {is_retry_queue g.queue} ELSE k.lease_until < now() END)
       FROM (SELECT o.state, o.due_at, o.lease_until FROM inbox_stored AS o
             WHERE o.consumer = g.queue AND o.state IN ('accepted', 'leased') AND o.ordering_key IS NOT NULL
             ORDER BY o.ordering_key, o.seq LIMIT 100) AS k);
