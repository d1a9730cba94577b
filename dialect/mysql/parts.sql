-- SQL fragments ("parts") that several statements for MySQL and MariaDB share. A statement includes
-- a part with {NAME} or {NAME TEXT}. TEXT replaces {1} in the part. See Dialect.Queries.
--
-- MySQL and MariaDB cannot return rows from an UPDATE or modify data in a WITH clause. A named
-- statement may therefore consist of several steps (see package sqlstep). Steps pass lists to each
-- other as JSON in session variables. The statements generally follow three rules:
--   - Find candidate rows with a nonlocking read, then lock them by primary key. A locking read
--     locks every row that it examines, and the row that follows them.
--   - Use FORCE INDEX (PRIMARY) when locking. Otherwise the server may scan a small table and wait
--     for the locks on all of its rows.
--   - Do not sort in a step that writes payloads. MariaDB 10.11 has stored empty payloads in such
--     steps.
--
-- A statement that can run in the application's transaction may run at Repeatable Read. There, a
-- write or a locking read also locks the gaps in the index that it searches, unless it finds a row by
-- its primary key. Other transactions cannot insert into those gaps. The SELECT of an INSERT and the
-- subquery of a SET are locking reads. Such a statement must therefore lock only rows that exist.
--
-- Use LENGTH to test a name or filter for emptiness. The connection's collation can ignore trailing
-- spaces, so that a space equals the empty string.
--
-- Only MySQL executes /*! … */, and only MariaDB executes /*M! … */. The SQL must not contain a
-- question mark, because each numbered argument is replaced with that placeholder.
--
-- The statements ignore their lock wait timeout, because innodb_lock_wait_timeout limits the wait. Where a
-- contract returns the restored lock_timeout or the schemas in search_path, they return an empty string.

-- The current time in microseconds since the Unix epoch.
-- part: now
TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))

-- A prefix for a SELECT that uses JSON_ARRAYAGG or a long recursion. It raises the limits at which
-- MariaDB would silently truncate the result. MySQL ignores it.
-- part: whole
/*M! SET STATEMENT group_concat_max_len = 67108864, max_recursive_iterations = 100000000 FOR */

-- Locks only the rows of the table alias {1}. Without the OF clause, MySQL would also try to lock
-- the JSON_TABLE in the same query and return an error.
-- part: lock
FOR UPDATE /*!80000 OF {1} */

-- Expands {1}, a JSON array of sequence numbers, into the table g.
-- part: seqs
JSON_TABLE({1}, '$[*]' COLUMNS (place FOR ORDINALITY, seq BIGINT PATH '$')) AS g

-- Expands $1, a JSON array with one object per leased message, into the table g. The lease_token column
-- is the lease token.
-- part: leases
JSON_TABLE($1, '$[*]' COLUMNS (seq BIGINT PATH '$.seq', lease_token VARBINARY(64) PATH '$.lease_token', delay BIGINT PATH '$.delay',
    error TEXT CHARACTER SET utf8mb4 PATH '$.error', held TINYINT PATH '$.held', allowed BIGINT PATH '$.allowed',
    unused INT PATH '$.unused', failures INT PATH '$.failures', must_run TINYINT PATH '$.must_run')) AS g

-- Expands $1, a JSON array of {lease_token, seqs}, into the table g, with one row per sequence number.
-- part: claims
JSON_TABLE($1, '$[*]' COLUMNS (lease_token VARBINARY(64) PATH '$.lease_token', NESTED PATH '$.seqs[*]' COLUMNS (seq BIGINT PATH '$'))) AS g

-- An optimizer workaround: a one-row derived table, aliased a, with the select list {1}. The UNION
-- stops the optimizer from treating its values as constants.
--
-- Put this table first in a correlated subquery, and compare indexed columns with its columns
-- instead of literals. The server then computes a narrow index range for each outer row. With
-- literals, it would scan the whole index for each outer row. On MariaDB, one literal for any column
-- of the index is enough to cause that, so some conditions hide a column in an expression.
-- part: anew
(SELECT {1} UNION ALL SELECT {1} LIMIT 1) AS a

-- Expands {1}, a JSON array of messages, into the table g. Its columns are the position n, sequence
-- number, topic, message ID, tenant and idempotency key.
-- part: ids
JSON_TABLE({1}, '$[*]' COLUMNS (n BIGINT PATH '$.n', seq BIGINT PATH '$.seq', topic VARBINARY(1024) PATH '$.topic', id VARBINARY(255) PATH '$.id',
    tenant VARBINARY(255) PATH '$.tenant', k VARBINARY(255) PATH '$.key', digest BIGINT PATH '$.digest')) AS g

-- Expands {1}, a JSON array of messages, into the table g, with all message columns.
-- part: rows
JSON_TABLE({1}, '$[*]' COLUMNS (n BIGINT PATH '$.n', seq BIGINT PATH '$.seq', topic VARBINARY(1024) PATH '$.topic', id VARBINARY(255) PATH '$.id',
    tenant VARBINARY(255) PATH '$.tenant', k VARBINARY(255) PATH '$.key', ordering VARBINARY(255) PATH '$.ordering',
    payload LONGTEXT CHARACTER SET utf8mb4 PATH '$.payload', metadata LONGTEXT CHARACTER SET utf8mb4 PATH '$.metadata',
    type VARBINARY(255) PATH '$.type', source VARBINARY(255) PATH '$.source', occurred BIGINT PATH '$.occurred', due BIGINT PATH '$.due',
    digest BIGINT PATH '$.digest')) AS g

-- Joins the row of the table {1} whose sequence number is g.seq, under the alias o.
-- part: row
STRAIGHT_JOIN {1} AS o FORCE INDEX (PRIMARY) ON o.seq = g.seq

-- Expands {1}, a JSON array of {consumer, id}, into the table g.
-- part: messages
JSON_TABLE({1}, '$[*]' COLUMNS (consumer VARBINARY(255) PATH '$.consumer', id VARBINARY(255) PATH '$.id')) AS g

-- Aggregates the consumer and message ID of the selected rows into a JSON array, which {found}
-- expands again. The values are hex-encoded, because a row written by another program may contain
-- arbitrary bytes.
-- part: as_messages
JSON_ARRAYAGG(JSON_OBJECT('consumer', HEX(consumer), 'id', HEX(message_id)))

-- Expands {1}, a JSON array built by {as_messages}, into the table g. The values stay hex-encoded.
-- part: found
JSON_TABLE({1}, '$[*]' COLUMNS (consumer VARBINARY(560) PATH '$.consumer', id VARBINARY(1024) PATH '$.id')) AS g

-- An index hint and ON clause that join the table alias {1} by its primary key (consumer,
-- message_id) to g, the hex-encoded message list from the part named found.
-- part: of_found
FORCE INDEX (PRIMARY) ON {1}.consumer = UNHEX(g.consumer) AND {1}.message_id = UNHEX(g.id)

-- Builds the message_id of a key row. A key row is an extra row in inbox_messages (state 'k') that
-- reserves a message's idempotency key, so that the primary key rejects a second message with that
-- key. {1} is three comma-separated SQL expressions: the tenant, the separator byte 0x00 and the
-- idempotency key.
-- part: key
CONCAT(0x00, {1})

-- Builds the message_id of the extra row in inbox_messages that reserves the idempotency key of the
-- row {1}. The result is NULL if {1} has no idempotency key.
-- part: key_of
CONCAT(0x00, {1}.tenant_id, 0x00, {1}.idempotency_key)

-- The state of a message's inbox row, or NULL if there is no such row. {1} is the consumer followed
-- by the message ID. Statements use this scalar subquery because MariaDB may scan the whole table
-- for a NOT EXISTS.
-- part: taken
(SELECT m.state FROM inbox_messages AS m WHERE (m.consumer, m.message_id) = ({1}))

-- Joins the inbox row m to k, the extra row in inbox_messages that reserves its idempotency key.
-- The columns of k are NULL if m has no idempotency key.
-- part: with_key
LEFT JOIN inbox_messages AS k FORCE INDEX (PRIMARY) ON k.consumer = m.consumer AND k.message_id = {key_of m}

-- Takes a lock that stops concurrent transactions from both storing the message ID $2 in the retry
-- queue $1. inbox_stored has no unique index that would prevent this. The lock is taken by
-- inserting and deleting a dummy row of inbox_messages, and lasts until the transaction ends.
-- part: alone
INSERT INTO inbox_messages (consumer, message_id) VALUES ($1, $2) ON DUPLICATE KEY UPDATE consumer = $1;
DELETE FROM inbox_messages WHERE consumer = $1 AND message_id = $2

-- Ends an INSERT … SELECT into inbox_stored. Nothing is inserted if the queue $1 already has a row
-- with the message ID $2.
-- part: unless_kept
FROM DUAL WHERE NOT EXISTS (SELECT 1 FROM inbox_stored AS o FORCE INDEX (inbox_stored_id) WHERE o.consumer = $1 AND o.message_id = $2)

-- Reserves a block of sequence numbers for new rows of {table}, the table that the including file
-- defines. The SQL fragment number_in does the work.
-- part: number
{number_in {table}}

-- Reserves a block of 1,048,576 sequence numbers for the table {1} and stores the block's number in
-- @inbox_number. Later steps number each row by adding its position to {first}. LAST_INSERT_ID() is
-- restored, because the handler may depend on it.
-- part: number_in
INSERT INTO {1}_numbers (last) VALUES (LAST_INSERT_ID());
SET @inbox_number = LAST_INSERT_ID(), @inbox_last = LAST_INSERT_ID((SELECT last FROM {1}_numbers WHERE id = LAST_INSERT_ID()))

-- The first of the 1,048,576 sequence numbers that the current statement has reserved for the rows
-- that it inserts or renumbers. The SQL fragment number_in reserves the block and sets
-- @inbox_number.
-- part: first
@inbox_number * 1048576

-- Matches the rows that a replay or requeue has just renumbered: their sequence numbers are in the
-- block that the part number_in has reserved. {1} is an optional table prefix, such as "o.".
-- part: numbered
{1}seq >= {first} AND {1}seq < (@inbox_number + 1) * 1048576

-- The body of the purge_numbers statement. Deletes up to $1 rows of the table that generates blocks
-- of sequence numbers. The newest row is kept, so that numbering continues from it after the tables
-- are moved to another server.
-- part: purge_numbers
{whole} SELECT JSON_ARRAYAGG(id) INTO @inbox_used FROM (
    SELECT id FROM {table}_numbers WHERE id < (SELECT MAX(newest.id) FROM {table}_numbers AS newest)
    ORDER BY id LIMIT $1 FOR UPDATE SKIP LOCKED) AS used;
DELETE n FROM {seqs @inbox_used} STRAIGHT_JOIN {table}_numbers AS n FORCE INDEX (PRIMARY) ON n.id = g.seq;

-- The due time of the new message g. Without an explicit due time, it is the earlier of the
-- message's occurrence time and the current time.
-- part: due_time
COALESCE(g.due, LEAST(COALESCE(g.occurred, {now}), {now}))

-- Whether the row {1} can be claimed: it is unclaimed and due, or its lease has expired.
-- part: free
IF({1}.state = '{waiting}', ({1}.due_at <= {now} {or_duplicate {1}}), {1}.state = 'leased' AND {1}.lease_until < {now})

-- The size of the row {1} in bytes, as counted against the byte limit of a claim.
-- part: bytes
LENGTH({1}.payload) + LENGTH({1}.metadata)

-- The assignments that clear the lease of the row o.
-- part: unleased
o.lease_token = NULL, o.lease_owner = NULL, o.lease_until = NULL

-- The new due time of the row o when its lease is released: g.delay microseconds from now, or its
-- current due time if that is later or there is no delay.
-- part: delayed
IF(g.delay > 0, GREATEST(o.due_at, {now} + g.delay), o.due_at)

-- The next SQL fragments (parts) implement the queue operations that outbox.sql and inbox_sqlqueue.sql
-- share. Each of those files defines these parts:
--   - {table}: the table of the queue.
--   - {waiting}: the stored state of unclaimed rows.
--   - {of_queue N}: the condition that selects the queue named in argument N.
--   - {and_topic ROW}, {and_in_order ROW} and {or_duplicate ROW}: extra conditions of a claim.
--   - {keys_after KEY}: a FROM clause for the queue's unfinished rows y with an ordering key after KEY.
--   - {dead}: an extra condition for counting dead rows.

-- The body of reserve_numbers. Reserves and returns $1 sequence numbers. It generates them by
-- cross-joining two series of 1,000 numbers, because MySQL limits a recursion to 1,000 iterations.
-- part: reserve
{number};
WITH RECURSIVE n (i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i < 999), m (i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM m WHERE i < 999)
SELECT {first} + m.i * 1000 + n.i FROM m STRAIGHT_JOIN n WHERE m.i * 1000 + n.i < $1 LIMIT $1;

-- The body of the claim_bounded statement, which leases the oldest due rows. It has six steps:
--   1. Find the first unfinished row of each ordering key. The first $7 index entries are read in
--      order, which is fastest if keys have few rows. A recursion then skips from key to key, like
--      that of consumers_in.
--   2. Follow each key for as long as its rows can be claimed. Fewer rows per key are read if many
--      keys have rows, and at most 999 (MySQL limits recursion). This step also finds expired
--      leases on rows without a key.
--   3. Find due rows without a key. This step reads up to 2,000 more rows than requested, because
--      concurrent claims may have locked the first rows.
--   4. Lock the candidates, skipping rows that are already locked.
--   5. Drop each row that follows a skipped row of its key, apply the row and byte limits, and
--      lease the remaining rows.
--   6. Return the leased rows.
--
-- Programs in other languages may write an empty ordering key, so the scan includes it when $6 is
-- empty. Otherwise the scan starts at $6 followed by 0x00, the smallest value greater than $6.
-- part: claim
{whole} WITH RECURSIVE near AS (
    SELECT lane, seq FROM {table} FORCE INDEX ({table}_order)
    WHERE {of_queue 11} lane >= CONCAT($6, IF(LENGTH($6) = 0, '', 0x00)) ORDER BY lane, seq LIMIT $7
), walk (previous, lane, n) AS (
    SELECT MAX(lane), MAX(lane), COUNT(DISTINCT lane) FROM near HAVING COUNT(*) >= $7
    UNION ALL
    SELECT lane, (SELECT y.lane FROM {keys_after walk.lane} {in_index_order y} LIMIT 1), n + 1 FROM walk WHERE lane IS NOT NULL AND n < $7
)
{select_deep} JSON_ARRAYAGG(scan.seq), IF(COUNT(*) >= $7, MAX(scan.lane), NULL) INTO @inbox_heads, @inbox_stop FROM (
    SELECT lane, MIN(seq) AS seq FROM near GROUP BY lane
    UNION ALL
    SELECT lane, {key_head walk.lane} FROM walk WHERE lane > previous
    UNION ALL
    SELECT y.lane, y.seq FROM walk STRAIGHT_JOIN {keys_after walk.previous} AND y.lane < walk.lane WHERE y.seq + 0 = {key_head y.lane}) AS scan;
{claim_heads}

-- Steps 2 to 6 of a claim, for the first rows of ordering keys in @inbox_heads. {1} is an optional
-- extra condition on the row o.
-- part: claim_heads
{claim_lanes {1}};
{claim_due {1}};
{claim_lease}

-- Locks the rows listed in $1 whose lease tokens are still current, and returns their sequence
-- numbers. It precedes the UPDATE of these rows, because MySQL has no UPDATE … RETURNING.
-- part: held
SELECT o.seq FROM {leases} {row {table}} WHERE o.lease_token = g.lease_token AND o.state = 'leased' {lock o};

-- The body of release_claims, which ends the leases in $1 so that the rows can be claimed again. A row
-- keeps its due time unless its entry in $1 has a delay that ends later.
-- part: release
{held};
UPDATE {leases} {row {table}}
SET o.state = '{waiting}', {unleased}, o.due_at = {delayed}, o.attempt = o.attempt - COALESCE(g.unused, 0)
WHERE o.lease_token = g.lease_token AND o.state = 'leased';

-- The body of count_backlog. Returns the numbers of unclaimed, running and dead rows, and how long the
-- oldest unclaimed row has been due. $1 limits the rows that each subquery counts. {1} is the earliest due
-- time.
-- part: stats
SELECT (SELECT COUNT(*) FROM (SELECT 1 FROM {table} FORCE INDEX ({table}_due) WHERE {of_queue 2} state = '{waiting}' AND ordering_key IS NULL LIMIT $1) AS a)
         + (SELECT COUNT(*) FROM (SELECT 1 FROM {table} FORCE INDEX ({table}_due) WHERE {of_queue 2} state = '{waiting}' AND ordering_key >= '' LIMIT $1) AS b),
       (SELECT COUNT(*) FROM (SELECT 1 FROM {table} FORCE INDEX ({table}_due) WHERE {of_queue 2} state = 'leased' AND ordering_key IS NULL LIMIT $1) AS c)
         + (SELECT COUNT(*) FROM (SELECT 1 FROM {table} FORCE INDEX ({table}_due) WHERE {of_queue 2} state = 'leased' AND ordering_key >= '' LIMIT $1) AS d),
       (SELECT COUNT(*) FROM (SELECT 1 FROM {table} AS o FORCE INDEX ({table}_due) WHERE {of_queue 2} o.state = 'dead' {dead} LIMIT $1) AS e),
       GREATEST(0, {now} - GREATEST({1}, 0));

-- part: retry_queue
CONCAT({1}, ' (waits for its next try)')

-- part: is_retry_queue
RIGHT(CAST({1} AS BINARY), 25) = ' (waits for its next try)'

-- part: owner
CASE WHEN {is_retry_queue {1}} THEN LEFT({1}, CHAR_LENGTH({1}) - 25) ELSE {1} END

-- part: other_queue
CASE WHEN {is_retry_queue {1}} THEN LEFT({1}, CHAR_LENGTH({1}) - 25) ELSE {retry_queue {1}} END

-- part: any_topic
({1}.topic = '' OR {1}.metadata LIKE '%"watermill-inbox-delivered":"%"accepted_":true_"%' AND NOT ({from_broker {1}}))

-- part: from_broker
{1}.metadata LIKE '%"watermill-inbox-delivered":"%"broker_":true%'

-- part: edited
{1}.metadata LIKE '%"watermill-inbox-delivered":"%"operator_edited_":true%'

-- part: same_message
((m.idempotency_key = {1}.idempotency_key AND m.tenant_id = {1}.tenant_id)
 OR ((m.digest IS NULL OR m.digest = {1}.digest)
     AND (m.idempotency_key <> {1}.idempotency_key) IS NOT TRUE
     AND (m.tenant_id = '' OR {1}.tenant_id = '' OR m.tenant_id = {1}.tenant_id))) IS TRUE

-- part: last_segment
SUBSTRING_INDEX({1}, '/', -1)

-- part: after_service
SUBSTRING({1}.consumer, INSTR({1}.consumer, '/') + 1)

-- part: not_in_queue
(SELECT 1 FROM inbox_stored AS f FORCE INDEX (inbox_stored_id) WHERE f.consumer = {1} AND f.message_id = h.message_id AND f.state NOT IN ('processed', 'canceled')) IS NULL

-- part: not_stored_formerly
(INSTR(h.consumer, '/') = 0
 OR {not_in_queue {last_segment h.consumer}} AND {not_in_queue {retry_queue {last_segment h.consumer}}}
    AND ({after_service h} = {last_segment h.consumer}
         OR {not_in_queue {after_service h}} AND {not_in_queue {retry_queue {after_service h}}}))

-- Locks the dead row with sequence number $1 by updating it. The UPDATE increments attempt only so
-- that the row counts as affected: with most driver settings, an unchanged row does not. The replay
-- or requeue that follows the edit resets attempt to 0.
-- part: hold_dead
FORCE INDEX (PRIMARY) SET attempt = attempt + 1 WHERE seq = $1 AND state = 'dead'

-- Sets the payload $2 and the metadata $3 of the dead row $1. A NULL argument keeps the current
-- value.
-- part: change_dead
FORCE INDEX (PRIMARY) SET payload = COALESCE($2, payload), metadata = COALESCE($3, metadata) WHERE seq = $1 AND state = 'dead'

-- The finished_at value for the saved original of an edited message. It is 30 days from now, so
-- that the purge keeps the original for at least that long.
-- part: original_until
{now} + 2592000000000

-- part: only_waited
({1}.last_error IS NULL AND {is_retry_queue {1}.consumer})

-- part: purge_cursor
IF({1} > 0, {1}, -9223372036854775807)

-- Collects a chunk of finished rows in @inbox_gone and locks it. {1} is the start of the query, up to its
-- conditions on the row o. $5 is the state.
-- part: lock_finished
{whole} SELECT JSON_ARRAYAGG(seq) INTO @inbox_gone FROM (
    SELECT o.seq FROM {1} o.state = $5 AND o.finished_at < $1 AND (o.finished_at > {purge_cursor $3} OR o.finished_at = $3 AND o.seq >= $4)
    ORDER BY o.finished_at, o.seq LIMIT $2 FOR UPDATE SKIP LOCKED) AS old

-- The catalog omits a table on which the user has no privilege.
-- part: is_visible
EXISTS (SELECT 1 FROM information_schema.tables
        WHERE table_schema = IF(LOCATE('.', '{1}') > 0, REPLACE(SUBSTRING_INDEX('{1}', '.', 1), '`', ''), DATABASE())
          AND table_name = REPLACE(SUBSTRING_INDEX('{1}', '.', -1), '`', ''))
