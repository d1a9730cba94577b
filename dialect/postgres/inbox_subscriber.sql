-- Statements of package subscriber, which delivers stored messages, for PostgreSQL.
--
-- The subscribers of a process share one poll. Their claims are in inbox_sqlqueue.sql.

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

-- Returns the positions, counted from 1, of the queues in which a claim may find rows. It must include
-- every queue in which claim_marked of inbox_sqlqueue.sql would find one. Including other queues costs
-- only a needless claim.
--
-- Arguments: $1 JSON array of queue names.
--
-- A retry queue with any row that has an ordering key is always returned; see or_duplicate in
-- inbox_sqlqueue.sql.
-- name: list_due_queues
{without_key}
   OR (SELECT o.due_at <= now() OR {is_retry_queue g.queue} FROM inbox_stored AS o
       WHERE o.consumer = g.queue AND o.state = 'accepted' AND {open_keyed o} ORDER BY {free_at o} LIMIT 1)
   OR (SELECT true FROM inbox_stored AS o
       WHERE o.consumer = g.queue AND o.state = 'leased' AND {open_keyed o} AND {free_at o} < now() ORDER BY {free_at o} LIMIT 1);

-- Records that the deliveries of claimed messages have started, by removing a suffix from their lease
-- owners. Returns the sequence numbers of the rows whose lease tokens are still current.
--
-- Arguments: $1 JSON array of {seq, lease_token}, $2 suffix.
-- name: mark_started
WITH g AS MATERIALIZED (
    SELECT * FROM json_to_recordset($1::text::json) AS l(seq bigint, lease_token text)
)
UPDATE inbox_stored AS o SET lease_owner = replace(o.lease_owner, $2::text, '')
FROM g
WHERE o.seq = ANY (ARRAY(SELECT seq FROM g)) AND o.seq = g.seq AND o.lease_token = g.lease_token AND o.state = 'leased'
RETURNING o.seq;

-- Deletes messages from a retry queue after their delivery was acked. A row whose lease token is no
-- longer current is kept.
--
-- Arguments: $1 JSON array of {seq, lease_token}.
-- name: delete_leased_retries
WITH g AS MATERIALIZED (
    SELECT * FROM json_to_recordset($1::text::json) AS l(seq bigint, lease_token text)
)
DELETE FROM inbox_stored AS o USING g
WHERE o.seq = ANY (ARRAY(SELECT seq FROM g)) AND o.seq = g.seq AND o.lease_token = g.lease_token AND o.state = 'leased';

-- Returns the sequence number and the number of expired leases of each given row that has had any.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: count_expired_leases
SELECT seq, expired_leases FROM inbox_stored
WHERE seq = ANY (ARRAY(SELECT json_array_elements_text($1::text::json)::bigint)) AND expired_leases IS NOT NULL;

-- Counts an expired lease, stores an error, ends the new lease and makes the row due after "delay"
-- microseconds. Only rows whose lease token is still current are affected. As after a nack, the row's
-- failure count grows, but no attempt is counted. A message that has only waited gets neither an error
-- nor a failure.
--
-- Arguments: $1 JSON array of {seq, lease_token, delay, error}.
-- name: back_off_expired_leases
WITH g AS MATERIALIZED (
    SELECT * FROM json_to_recordset($1::text::json) AS l(seq bigint, lease_token text, delay bigint, error text)
)
UPDATE inbox_stored AS o
SET state = 'accepted', lease_token = NULL, lease_owner = NULL, lease_until = NULL, last_error = CASE WHEN NOT {only_waited o} THEN g.error END,
    due_at = now() + g.delay * interval '1 microsecond', rejections = o.rejections + CASE WHEN {only_waited o} THEN 0 ELSE 1 END,
    expired_leases = coalesce(o.expired_leases, 0) + 1, first_expired_at = coalesce(o.first_expired_at, now()), last_expired_at = now()
FROM g
WHERE o.seq = ANY (ARRAY(SELECT seq FROM g)) AND o.seq = g.seq AND o.lease_token = g.lease_token;
