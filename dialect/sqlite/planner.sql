-- Parts that keep statements on their indexes, for SQLite.

-- SQLite keeps the statistics of the last ANALYZE, however much a table has changed since. If they
-- show few rows, or only one consumer or key, a table scan seems cheapest. The statements prevent that
-- with CROSS JOIN, which fixes the join order, and with the next five parts. None changes a result.

-- The condition {1}, with an estimate that makes the planner use it to search an index.
-- part: selective
likelihood({1}, 0.0)

-- A true condition that makes a partial index seem cheaper than the table of the row {1}. Use it if no
-- column of the index is compared with =. Put it before other conditions on the row.
-- part: by_index
{selective {1}.seq IS {1}.seq}

-- Joins one row, which the planner estimates at 25. A sort then seems expensive enough that an index
-- provides the order, even for a table that seems to have only one row.
-- part: sorted
CROSS JOIN json_each('[0]')

-- The sequence number of the row {1}, as the left side of a comparison that finds rows. It adds the
-- condition of inbox_stored_seq and outbox_messages_seq. Put it before other conditions on the row.
-- part: seq
unlikely({1}.seq = {1}.seq) AND {1}.seq

-- The elements of the JSON array {1}, estimated at less than one row. UPDATE has no CROSS JOIN with its
-- target, so only this estimate makes it read the array first.
-- part: elements
(SELECT value FROM (SELECT 1 AS one) CROSS JOIN json_each({1}) WHERE likelihood(one, 0.001) LIMIT -1)

-- part: listed
{seq o} IN (SELECT value FROM json_each({1}))

-- Restricts an UPDATE to the rows o whose lease token is still current. ?1 is a JSON array of objects g
-- with the fields seq and lease_token.
-- part: from_leases
FROM {elements ?1} AS g
WHERE {seq o} = g.value ->> 'seq' AND o.lease_token = g.value ->> 'lease_token' AND o.state = 'leased'

-- The SQL fragments below depend on the queue names and metadata that package internal/storage/rowformat
-- defines. In inbox_stored, the consumer column holds a queue name: the consumer's name for its
-- main queue, or that name plus a fixed suffix for its retry queue.

-- Whether the row {1} of inbox_stored is in the indexes inbox_stored_failed and
-- inbox_stored_failed_key. SQLite uses a partial index only if a statement repeats its condition.
-- part: failed
{1}.state <> 'processed' AND ({1}.last_error IS NOT NULL OR {is_retry_queue {1}.consumer})

-- Whether the metadata of the row {1} marks its ID as generated, or names another ID. This is the
-- first column of inbox_stored_failed_key, so compare it with 1, or with IN (0, 1).
-- part: other_id
(CAST({1}.metadata AS TEXT) GLOB '*"watermill-inbox-delivered":"*"generated_id?":true*'
 OR CAST({1}.metadata AS TEXT) GLOB '*"watermill-inbox-delivered":"*"inner_id?":*')

-- Whether the row {1} is in the index inbox_stored_keyed or outbox_messages_keyed.
-- part: has_key
{1}.finished_at IS NULL AND {1}.ordering_key IS NOT NULL

-- The distinct queue names in inbox_stored, followed by NULL. It skips from name to name in the index.
-- part: queues
queues(name) AS (
    SELECT min(consumer) FROM inbox_stored
    UNION ALL
    SELECT (SELECT min(o.consumer) FROM inbox_stored AS o WHERE o.consumer > q.name) FROM queues AS q WHERE q.name IS NOT NULL
)

-- The ranges of state and due time that contain every claimable row. {1} is the state of unclaimed
-- rows. The second range contains due times that another program has written as text.
-- part: ranges
ranges(state, low, high) AS (VALUES ({1}, -9e999, {now}), ({1}, '', x'ff'), ('leased', -9e999, x'ff'))

-- Whether the row o is in the range r, and has no unexpired lease.
-- part: in_range
{selective o.state = r.state} AND o.due_at BETWEEN r.low AND r.high AND (r.state <> 'leased' OR o.lease_until < {now})

-- Lists ordering keys in sorted order, including every key that has a row in ready. The file that uses
-- this part defines ready, first_key and next_key. {1} is the key after which the scan starts.
--
-- The scan skips from key to key, which is slow beside many scheduled keys. Reading ready is slow
-- behind a blocked key with many rows. After 64, 1,024 and 16,384 keys, the scan therefore checks
-- whether ready has at most 16 times as many rows. If so, it takes the remaining keys from there.
--
-- NOT MATERIALIZED lets a full claim end the scan. SQLite 3.42 would drop the ORDER BY without a LIMIT.
-- part: scan_ready
scan(ordering_key, n) AS NOT MATERIALIZED (
    SELECT ({first_key {1}}), 1
    UNION ALL
    SELECT ({next_key}), iif(CASE n WHEN 64 THEN {ready_within 1024} WHEN 1024 THEN {ready_within 16384} WHEN 16384 THEN {ready_within 262144} END, 0, n + 1)
    FROM scan WHERE n > 0 AND scan.ordering_key IS NOT NULL
    UNION ALL
    SELECT k.value, NULL FROM scan CROSS JOIN (SELECT DISTINCT ordering_key AS value FROM ready) AS k
    WHERE n = 0 AND k.value > scan.ordering_key
    ORDER BY 1 LIMIT -1
)

-- part: ready_within
(SELECT 1 FROM ready LIMIT 1 OFFSET {1}) IS NULL

-- The next four parts read the unfinished rows with and without an ordering key from separate indexes.

-- The number of rows o that meet the condition {1}, which names a state and ends with a LIMIT.
-- part: count_inbox
((SELECT count(*) FROM (SELECT 1 FROM inbox_stored AS o WHERE {by_index o} AND o.ordering_key IS NULL AND {1}))
 + (SELECT count(*) FROM (SELECT 1 FROM inbox_stored AS o WHERE {by_index o} AND {has_key o} AND {1})))

-- part: count_outbox
((SELECT count(*) FROM (SELECT 1 FROM outbox_messages AS o WHERE {by_index o} AND o.ordering_key IS NULL AND {1}))
 + (SELECT count(*) FROM (SELECT 1 FROM outbox_messages AS o WHERE {by_index o} AND {has_key o} AND {1})))

-- The due time of the oldest unclaimed row of the queue {1}, or NULL if no row is due.
-- part: oldest_inbox
(SELECT min(due_at) FROM (
    {first_due inbox_stored AS o WHERE {selective o.consumer = {1}} AND o.state = 'accepted' AND o.ordering_key IS NULL}
    UNION ALL {first_due inbox_stored AS o WHERE {selective o.consumer = {1}} AND o.state = 'accepted' AND {has_key o}}))

-- part: oldest_outbox
(SELECT min(due_at) FROM (
    {first_due outbox_messages AS o WHERE {by_index o} AND o.state = 'pending' AND o.ordering_key IS NULL}
    UNION ALL {first_due outbox_messages AS o WHERE {selective o.state = 'pending'} AND {has_key o}}))

-- part: first_due
SELECT (SELECT o.due_at FROM {1} AND o.due_at <= {now} ORDER BY o.due_at LIMIT 1) AS due_at
