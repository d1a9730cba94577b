-- Parts that keep statements on their indexes, for MySQL and MariaDB.

-- Ends a query for the usable indexes of the table {1}, with one row per index.
-- part: indexes_of
{index_columns {1}} AND seq_in_index = 1 /*!80000 AND CAST(is_visible AS BINARY) = 'YES' *//*M! AND ignored = 'NO' */

-- Replaces the keyword of the outermost SELECT in a step that has a long recursion. MySQL would
-- otherwise return an error after 1,000 iterations.
-- part: select_deep
SELECT /*+ SET_VAR(cte_max_recursion_depth = 100000000) */

-- A derived table k with one row per distinct consumer, and the current time in k.now. {1} is a
-- table name followed by a FORCE INDEX hint for an index that starts with consumer. The step needs
-- {whole} and {select_deep}.
--
-- The recursion skips from one consumer to the next. GROUP BY would do that only if the statistics
-- predict few consumers, and would otherwise read the whole index. The subquery has no ORDER BY,
-- which would sort all rows. The final join finds nothing if the server reads in index order, and
-- keeps the result complete if it does not.
--
-- The LIMIT keeps MySQL from copying the caller's conditions into this table. It copies them by printing
-- and parsing them again, which corrupts quotes and backslashes under NO_BACKSLASH_ESCAPES.
-- part: consumers_in
(WITH RECURSIVE walk (previous, name) AS (
    SELECT MIN(consumer), MIN(consumer) FROM {1}
    UNION ALL
    SELECT name, (SELECT consumer FROM {anew '' AS nothing} STRAIGHT_JOIN {1} ON consumer > CONCAT(walk.name, a.nothing) LIMIT 1)
    FROM walk WHERE name IS NOT NULL
)
SELECT name AS consumer, {now} AS now FROM walk WHERE name IS NOT NULL
UNION SELECT consumer, {now} FROM walk STRAIGHT_JOIN {1} ON consumer > walk.previous AND consumer < walk.name
LIMIT 9223372036854775807) AS k

-- A condition that is true for the unfinished row {1}, and that no forced index covers. If an index
-- covers a query, MariaDB may replace a large range with a table scan, which has another order.
-- part: in_index_order
AND {1}.finished_at IS NULL

-- An optimizer workaround that ends a derived table with a UNION of no rows. {1} is one NULL per
-- column. Without it, MySQL 8.0.21 scans the whole index for a join that relies on the part anew.
-- part: ranged
UNION ALL SELECT {1} FROM DUAL WHERE false

-- The name {1} as a string. Dialect.Rewrite may have added quotes and a schema to it.
-- part: name_of
REPLACE(SUBSTRING_INDEX('{1}', '.', -1), '`', '')

-- Ends a query for the indexes of the table {1}, with one row per indexed column.
-- part: index_columns
FROM information_schema.statistics
     WHERE table_schema = IF(LOCATE('.', '{1}') > 0, REPLACE(SUBSTRING_INDEX('{1}', '.', 1), '`', ''), DATABASE()) AND table_name = {name_of {1}}

-- True if the input message g is not a duplicate. append_hex first stores the duplicates' positions in the
-- input in @inbox_skipped, as text such as [[3], [17]]. Searching that text is much faster than joining a
-- second JSON_TABLE, which has no index and which the server may parse again for each message.
-- part: is_new
(@inbox_skipped IS NULL OR LOCATE(CAST(CONCAT('[', g.n, ']') AS BINARY), @inbox_skipped) = 0)

-- The sequence number of the oldest unfinished row of the ordering key {1}, or NULL. With any other
-- ORDER BY, some servers sort all rows of the key.
-- part: key_head
(SELECT x.seq FROM {table} AS x FORCE INDEX ({table}_order) WHERE {of_queue 11} x.lane = {1} ORDER BY x.lane, x.seq LIMIT 1)

-- The ordering keys of the first $7 due, unclaimed rows, by due time in the direction {1}.
-- part: due_keys
(SELECT ordering_key FROM {table} FORCE INDEX ({table}_time)
     WHERE {of_queue 11} state = '{waiting}' AND due_at <= {now} ORDER BY due_at {1}, seq {1} LIMIT $7)

-- The body of the claim_due_keys statement. It differs from claim_bounded in the first step.
--
-- Rows without an ordering key count toward the limit $7, because no index excludes them. The oldest
-- due rows are therefore examined too, so that a backlog of such rows does not hide an older key.
-- part: claim_due_keys
{whole} SELECT JSON_ARRAYAGG({key_head k.lane}), IF(SUM(k.n) >= $7, '+', NULL) INTO @inbox_heads, @inbox_stop FROM (
    SELECT ordering_key AS lane, SUM(n) AS n FROM (
        SELECT ordering_key, 1 AS n FROM {due_keys DESC} AS newest
        UNION ALL
        SELECT ordering_key, 0 FROM {due_keys ASC} AS oldest
        UNION ALL
        (SELECT ordering_key, 1 FROM {table} FORCE INDEX ({table}_due)
         WHERE {of_queue 11} state = 'leased' AND ordering_key >= '' AND lease_until < {now} LIMIT $7)) AS due
    GROUP BY ordering_key) AS k;
{claim_heads}

-- Step 2 of a claim. It sets @inbox_lanes.
-- part: claim_lanes
{whole} WITH RECURSIVE heads AS (
    SELECT o.lane, o.seq, LEAST($5, 999, 4 * $4 DIV LEAST($4, COUNT(*) OVER ()) + 1) AS most
    FROM {seqs @inbox_heads} {row {table}} WHERE {free o} {and_topic o} {1} {and_in_order o} ORDER BY o.due_at, o.seq LIMIT $4
), lanes (lane, seq, place, most) AS (
    SELECT lane, seq, 1, most FROM heads
    UNION ALL
    SELECT lanes.lane, (SELECT x.seq FROM {table} AS x FORCE INDEX ({table}_order) WHERE {of_queue 11} x.lane = lanes.lane AND x.seq > lanes.seq
                        ORDER BY x.lane, x.seq LIMIT 1), place + 1, most
    FROM lanes WHERE lanes.seq IS NOT NULL AND place < most
)
SELECT (SELECT JSON_ARRAYAGG(JSON_ARRAY(l.seq, l.since, l.place)) FROM (
           SELECT r.seq, r.since, r.place FROM (
               SELECT o.seq, lanes.place, MAX(o.due_at) OVER upto AS since, MIN({free o} {and_topic o} {1} {and_in_order o}) OVER upto AS free
               FROM lanes STRAIGHT_JOIN {table} AS o FORCE INDEX (PRIMARY) ON o.seq = lanes.seq
               WINDOW upto AS (PARTITION BY lanes.lane ORDER BY lanes.place)) AS r
           WHERE r.free
           UNION ALL
           (SELECT o.seq, o.due_at, 1 FROM {table} AS o FORCE INDEX ({table}_due)
            WHERE $9 AND {of_queue 11} o.state = 'leased' AND o.ordering_key IS NULL AND o.lease_until < {now} {and_topic o} {1}
            ORDER BY o.due_at, o.seq LIMIT $4)) AS l)
INTO @inbox_lanes

-- Step 3 of a claim. It sets @inbox_due.
-- part: claim_due
{whole} SELECT JSON_ARRAYAGG(due.seq) INTO @inbox_due FROM (
    (SELECT o.seq, o.due_at {unkeyed {1}} LIMIT $4) UNION ALL (SELECT o.seq, o.due_at {unkeyed {1}} LIMIT $4, 2000)
    ORDER BY due_at, seq) AS due

-- The earliest due time of the rows without an ordering key that a claim examines.
-- part: due_from
IF($8 > -72057594037927936, $8, -9223372036854775807 - 1)

-- Ends a query for the due, unclaimed rows without an ordering key that meet the extra condition {1}.
-- part: unkeyed
FROM {table} AS o FORCE INDEX ({table}_due)
     WHERE {of_queue 11} o.state = '{waiting}' AND o.ordering_key IS NULL AND o.due_at <= {now} AND o.due_at >= {due_from} {and_topic o} {1}
     ORDER BY o.due_at, o.seq

-- Steps 4 to 6 of a claim.
-- part: claim_lease
{whole} SELECT JSON_ARRAYAGG(JSON_ARRAY(seq, since, place, HEX(lane), bytes, expired)) INTO @inbox_held FROM (
    (SELECT o.seq, o.due_at AS since, 1 AS place, NULL AS lane, {bytes o} AS bytes, 0 AS expired FROM {seqs @inbox_due} {row {table}}
     WHERE o.state = '{waiting}' AND o.due_at <= {now} {and_topic o} ORDER BY g.place LIMIT $4 {lock o} SKIP LOCKED)
    UNION ALL
    (SELECT o.seq, g.since, g.place, o.ordering_key, {bytes o}, COALESCE(2 - (o.lease_owner LIKE '% (claimed)'), 0)
     FROM JSON_TABLE(@inbox_lanes, '$[*]' COLUMNS (seq BIGINT PATH '$[0]', since BIGINT PATH '$[1]', place BIGINT PATH '$[2]')) AS g
     {row {table}} WHERE {free o} {and_topic o} {lock o} SKIP LOCKED)
) AS held;
UPDATE (SELECT w.seq, SUM(w.bytes) OVER (ORDER BY w.since, w.seq ROWS UNBOUNDED PRECEDING) - w.bytes AS bytes_before FROM (
            SELECT g.seq, g.since, g.bytes, g.place, g.lane, ROW_NUMBER() OVER (PARTITION BY g.lane ORDER BY g.seq) AS at
            FROM JSON_TABLE(@inbox_held, '$[*]' COLUMNS (seq BIGINT PATH '$[0]', since BIGINT PATH '$[1]', place BIGINT PATH '$[2]', lane VARBINARY(510) PATH '$[3]',
                bytes BIGINT PATH '$[4]')) AS g) AS w
        WHERE w.lane IS NULL OR w.at = w.place ORDER BY w.since, w.seq LIMIT $4) AS g
{row {table}}
SET o.state = 'leased', o.attempt = o.attempt + 1, o.lease_owner = $1, o.lease_token = $2, o.lease_until = {now} + $3
WHERE g.bytes_before < $10;
SELECT s.stop, o.seq, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       o.payload, o.metadata, o.content_type, o.source, o.occurred_at, o.due_at, o.attempt, o.rejections, o.lease_until{and_last_column}
FROM (SELECT @inbox_stop AS stop) AS s LEFT JOIN (
    JSON_TABLE(@inbox_held, '$[*]' COLUMNS (seq BIGINT PATH '$[0]', expired TINYINT PATH '$[5]')) AS g {row {table}} AND o.lease_token = $2) ON true;

-- The earliest due time of all unclaimed rows.
-- part: earliest
(SELECT due_at FROM {table} FORCE INDEX ({table}_time) WHERE {of_queue 2} state = '{waiting}' ORDER BY due_at LIMIT 1)

-- The SQL fragments below depend on the queue names and metadata that package internal/storage/rowformat
-- defines. In inbox_stored, the consumer column holds a queue name: the consumer's name for its
-- main queue, or that name plus a fixed suffix for its retry queue.

-- A derived table k with one row per queue; see consumers_in.
-- part: queues
{consumers_in inbox_stored FORCE INDEX (inbox_stored_id)}

-- A FROM clause for the rows o of the queue k.consumer that are in the state k.state, read from the
-- index {1}. The caller adds a range on the index's next column; see anew. An equality on the
-- consumer would make the server ignore that range.
-- part: in_state
{anew '' AS nothing} STRAIGHT_JOIN inbox_stored AS o FORCE INDEX ({1})
        ON o.consumer >= CONCAT(k.consumer, a.nothing) AND o.consumer <= CONCAT(k.consumer, a.nothing) AND o.state = k.state

-- Like in_state, for the rows after the sequence number k.after_seq, in sequence order.
-- part: after_cursor
{in_state inbox_stored_listed} AND o.seq > k.after_seq
