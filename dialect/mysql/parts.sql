-- What several statements for MySQL and MariaDB have in common. {NAME} or {NAME TEXT} stands in its place.
--
-- A statement here may be several: these servers neither return the rows of an UPDATE nor change data in a WITH. Lists go from one to the
-- next as JSON, in variables of the connection. Three rules hold in all of them. Candidates are found by a plain read, and
-- locked afterwards, by their primary key: a locking read locks every row that it looks at, and the first one behind them.
-- FORCE INDEX (PRIMARY) makes sure of that, because a small table would be read, and waited for, from end to end. Nothing that
-- writes payloads is sorted: MariaDB 10.11 has stored empty ones.
--
-- /*! … */ is for MySQL, /*M! … */ for MariaDB. There must be no ? anywhere.

-- The time in microseconds since 1970.
-- part: now
TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))

-- Before a SELECT that makes a list: MariaDB cuts lists at a length that may be set low.
-- part: whole
/*M! SET STATEMENT group_concat_max_len = 67108864 FOR */

-- Locks the rows of {1} only. MySQL would lock the list as well, and refuses.
-- part: lock
FOR UPDATE /*!80000 OF {1} */

-- A list of numbers in {1}.
-- part: seqs
JSON_TABLE({1}, '$[*]' COLUMNS (place FOR ORDINALITY, seq BIGINT PATH '$')) AS g

-- The leases in $1.
-- part: leases
JSON_TABLE($1, '$[*]' COLUMNS (seq BIGINT PATH '$.seq', receipt VARBINARY(64) PATH '$.receipt', delay BIGINT PATH '$.delay',
    error TEXT CHARACTER SET utf8mb4 PATH '$.error', held TINYINT PATH '$.held', allowed BIGINT PATH '$.allowed')) AS g

-- The same, a receipt with the numbers of its rows.
-- part: claims
JSON_TABLE($1, '$[*]' COLUMNS (receipt VARBINARY(64) PATH '$.receipt', NESTED PATH '$.seqs[*]' COLUMNS (seq BIGINT PATH '$'))) AS g

-- The consumers in the table {1}, which is forced to the index that has them in order: it is jumped from one to the next.
-- part: each_consumer
(SELECT consumer, {now} AS now FROM {1} GROUP BY consumer) AS k

-- A row that the servers do not know before a statement runs. A subquery that begins with it, and compares with nothing but its columns and those
-- of the statement around it, looks for the best range of the index anew for each row of that statement. Without it, it would read the index from
-- end to end each time.
-- part: anew
(SELECT {1} UNION ALL SELECT {1} LIMIT 1) AS a

-- What identifies the messages of the list {1}.
-- part: ids
JSON_TABLE({1}, '$[*]' COLUMNS (n BIGINT PATH '$.n', seq BIGINT PATH '$.seq', topic VARBINARY(1024) PATH '$.topic', id VARBINARY(255) PATH '$.id',
    tenant VARBINARY(255) PATH '$.tenant', k VARBINARY(255) PATH '$.key')) AS g

-- All of the messages of the list {1}.
-- part: rows
JSON_TABLE({1}, '$[*]' COLUMNS (n BIGINT PATH '$.n', seq BIGINT PATH '$.seq', topic VARBINARY(1024) PATH '$.topic', id VARBINARY(255) PATH '$.id',
    tenant VARBINARY(255) PATH '$.tenant', k VARBINARY(255) PATH '$.key', ordering VARBINARY(255) PATH '$.ordering',
    payload LONGTEXT CHARACTER SET utf8mb4 PATH '$.payload', metadata LONGTEXT CHARACTER SET utf8mb4 PATH '$.metadata',
    type VARBINARY(255) PATH '$.type', source VARBINARY(255) PATH '$.source', occurred BIGINT PATH '$.occurred', due BIGINT PATH '$.due')) AS g

-- The row of {1} with the number g.seq.
-- part: row
STRAIGHT_JOIN {1} AS o FORCE INDEX (PRIMARY) ON o.seq = g.seq

-- Consumer and id of messages, in the argument {1}.
-- part: messages
JSON_TABLE({1}, '$[*]' COLUMNS (consumer VARBINARY(255) PATH '$.consumer', id VARBINARY(255) PATH '$.id')) AS g

-- The same of rows that a statement has found, as a list and from it. In hexadecimal, because somebody else's row may hold anything.
-- part: as_messages
JSON_ARRAYAGG(JSON_OBJECT('consumer', HEX(consumer), 'id', HEX(message_id)))

-- part: found
JSON_TABLE({1}, '$[*]' COLUMNS (consumer VARBINARY(560) PATH '$.consumer', id VARBINARY(1024) PATH '$.id')) AS g

-- The row {1} of such a message.
-- part: of_found
FORCE INDEX (PRIMARY) ON {1}.consumer = UNHEX(g.consumer) AND {1}.message_id = UNHEX(g.id)

-- The id of the second row in inbox_messages that a message with an idempotency key has. {1} are its tenant and key.
-- part: key
CONCAT(0x00, {1})

-- part: key_of
CONCAT(0x00, {1}.tenant_id, 0x00, {1}.idempotency_key)

-- The state in which a consumer has taken a message, or NULL. {1} are both, in this order. MariaDB may read the whole table for a NOT EXISTS.
-- part: taken
(SELECT m.state FROM inbox_messages AS m WHERE (m.consumer, m.message_id) = ({1}))

-- The second row of the message m.
-- part: with_key
LEFT JOIN inbox_messages AS k FORCE INDEX (PRIMARY) ON k.consumer = m.consumer AND k.message_id = {key_of m}

-- Serializes the transactions that store the message $2 in the retry queue $1, since inbox_stored has no unique index on them.
-- part: alone
INSERT INTO inbox_messages (consumer, message_id) VALUES ($1, $2) ON DUPLICATE KEY UPDATE consumer = $1;
DELETE FROM inbox_messages WHERE consumer = $1 AND message_id = $2

-- Ends an INSERT into inbox_stored that follows an UPDATE of the same message, $2 of consumer $1.
-- part: unless_kept
FROM DUAL WHERE NOT EXISTS (SELECT 1 FROM inbox_stored AS o FORCE INDEX (inbox_stored_id) WHERE o.consumer = $1 AND o.message_id = $2)

-- A number for new rows of {table}, to which the statements that follow add the place of a row. LAST_INSERT_ID() stays as the handler
-- knows it.
-- part: number
{number_in {table}}

-- part: number_in
INSERT INTO {1}_numbers (last) VALUES (LAST_INSERT_ID());
SET @inbox_number = LAST_INSERT_ID(), @inbox_last = LAST_INSERT_ID((SELECT last FROM {1}_numbers WHERE id = LAST_INSERT_ID()))

-- part: first
@inbox_number * 1048576

-- The rows that have got such numbers.
-- part: numbered
{1}seq >= {first} AND {1}seq < (@inbox_number + 1) * 1048576

-- Deletes numbers that are used up, $1 at most. The newest stays: after a move of the tables the server goes on from there.
-- part: purge_numbers
{whole} SELECT JSON_ARRAYAGG(id) INTO @inbox_used FROM (
    SELECT id FROM {table}_numbers WHERE id < (SELECT MAX(newest.id) FROM {table}_numbers AS newest)
    ORDER BY id LIMIT $1 FOR UPDATE SKIP LOCKED) AS used;
DELETE n FROM {seqs @inbox_used} STRAIGHT_JOIN {table}_numbers AS n FORCE INDEX (PRIMARY) ON n.id = g.seq;

-- When a message is due that does not say so.
-- part: due_time
COALESCE(g.due, LEAST(COALESCE(g.occurred, {now}), {now}))

-- Whether the row {1} may be leased.
-- part: free
IF({1}.state = '{waiting}', ({1}.due_at <= {now} {or_duplicate {1}}), {1}.state = 'leased' AND {1}.lease_until < {now})

-- The size of the row {1}, as counted against the byte limit of a claim.
-- part: bytes
LENGTH({1}.payload) + LENGTH({1}.metadata)

-- Takes the lease from a row.
-- part: unleased
o.receipt = NULL, o.lease_owner = NULL, o.lease_until = NULL

-- part: delayed
IF(g.delay > 0, GREATEST(o.due_at, {now} + g.delay), o.due_at)

-- An ordering key may be empty: rows of programs in other languages have such. What follows a text is that text and 0x00.
-- The statements of a queue, for outbox.sql and stored.sql. {table} is its table, {waiting} the state of its waiting rows,
-- {of_queue N} what restricts them to the queue in argument N, {by_queue} the columns of such a restriction, {and_topic ROW} and {and_in_order ROW} the filters of a claim.

-- Takes numbers for rows that need more than one statement. $1 how many. A recursion ends at 1,000.
-- part: reserve
{number};
WITH RECURSIVE n (i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i < 999), m (i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM m WHERE i < 999)
SELECT {first} + m.i * 1000 + n.i FROM m STRAIGHT_JOIN n WHERE m.i * 1000 + n.i < $1 LIMIT $1;

-- Leases the oldest due rows: what the arguments and the answer are, says outbox.sql of Postgres.
--
-- The first step jumps from key to key by the index, which takes the GROUP BY to be as it is. The second goes along each key as
-- far as its rows are free, and no further than is needed where many keys have rows; 1,000 steps are the most that MySQL allows. The third
-- finds rows without a key, and many more than are wanted, as other claims may hold the first ones. The fourth locks what it can get of them; the fifth leaves out the rows behind a gap
-- and applies the row and byte limits.
-- part: claim
{whole} SELECT JSON_ARRAYAGG(scan.seq), IF(COUNT(*) >= $7, MAX(scan.lane), NULL) INTO @inbox_heads, @inbox_stop FROM (
    SELECT lane, MIN(seq) AS seq FROM {table} FORCE INDEX FOR GROUP BY ({table}_order)
    WHERE {of_queue 11} lane >= CONCAT($6, IF($6 = '', '', 0x00)) GROUP BY {by_queue} lane ORDER BY lane LIMIT $7) AS scan;
{whole} WITH RECURSIVE heads AS (
    SELECT o.lane, o.seq, LEAST($5, 999, 4 * $4 DIV LEAST($4, COUNT(*) OVER ()) + 1) AS most
    FROM {seqs @inbox_heads} {row {table}} WHERE {free o} {and_topic o} {and_in_order o} ORDER BY o.due_at, o.seq LIMIT $4
), lanes (lane, seq, place, most) AS (
    SELECT lane, seq, 1, most FROM heads
    UNION ALL
    SELECT lanes.lane, (SELECT x.seq FROM {table} AS x FORCE INDEX ({table}_order) WHERE {of_queue 11} x.lane = lanes.lane AND x.seq > lanes.seq
                        ORDER BY {by_queue} x.lane, x.seq LIMIT 1), place + 1, most
    FROM lanes WHERE lanes.seq IS NOT NULL AND place < most
)
SELECT (SELECT JSON_ARRAYAGG(JSON_ARRAY(l.seq, l.since, l.place)) FROM (
           SELECT r.seq, r.since, r.place FROM (
               SELECT o.seq, lanes.place, MAX(o.due_at) OVER upto AS since, MIN({free o} {and_topic o} {and_in_order o}) OVER upto AS free
               FROM lanes STRAIGHT_JOIN {table} AS o FORCE INDEX (PRIMARY) ON o.seq = lanes.seq
               WINDOW upto AS (PARTITION BY lanes.lane ORDER BY lanes.place)) AS r
           WHERE r.free
           UNION ALL
           (SELECT o.seq, o.due_at, 1 FROM {table} AS o FORCE INDEX ({table}_due)
            WHERE $9 AND {of_queue 11} o.state = 'leased' AND o.ordering_key IS NULL AND o.lease_until < {now} {and_topic o}
            ORDER BY o.due_at, o.seq LIMIT $4)) AS l)
INTO @inbox_lanes;
{whole} SELECT JSON_ARRAYAGG(due.seq) INTO @inbox_due FROM (
    (SELECT o.seq, o.due_at FROM {table} AS o FORCE INDEX ({table}_due)
     WHERE {of_queue 11} o.state = '{waiting}' AND o.ordering_key IS NULL AND o.due_at <= {now} AND o.due_at >= IF($8 > -72057594037927936, $8, -9223372036854775807 - 1) {and_topic o}
     ORDER BY o.due_at, o.seq LIMIT $4)
    UNION ALL
    (SELECT o.seq, o.due_at FROM {table} AS o FORCE INDEX ({table}_due)
     WHERE {of_queue 11} o.state = '{waiting}' AND o.ordering_key IS NULL AND o.due_at <= {now} AND o.due_at >= IF($8 > -72057594037927936, $8, -9223372036854775807 - 1) {and_topic o}
     ORDER BY o.due_at, o.seq LIMIT $4, 2000)
    ORDER BY due_at, seq) AS due;
{whole} SELECT JSON_ARRAYAGG(JSON_ARRAY(seq, since, place, HEX(lane), bytes)) INTO @inbox_held FROM (
    (SELECT o.seq, o.due_at AS since, 1 AS place, NULL AS lane, {bytes o} AS bytes FROM {seqs @inbox_due} {row {table}}
     WHERE o.state = '{waiting}' AND o.due_at <= {now} {and_topic o} ORDER BY g.place LIMIT $4 {lock o} SKIP LOCKED)
    UNION ALL
    (SELECT o.seq, g.since, g.place, o.ordering_key, {bytes o}
     FROM JSON_TABLE(@inbox_lanes, '$[*]' COLUMNS (seq BIGINT PATH '$[0]', since BIGINT PATH '$[1]', place BIGINT PATH '$[2]')) AS g
     {row {table}} WHERE {free o} {and_topic o} {lock o} SKIP LOCKED)
) AS held;
UPDATE (SELECT w.seq, SUM(w.bytes) OVER (ORDER BY w.since, w.seq ROWS UNBOUNDED PRECEDING) - w.bytes AS bytes_before FROM (
            SELECT g.seq, g.since, g.bytes, g.place, g.lane, ROW_NUMBER() OVER (PARTITION BY g.lane ORDER BY g.seq) AS at
            FROM JSON_TABLE(@inbox_held, '$[*]' COLUMNS (seq BIGINT PATH '$[0]', since BIGINT PATH '$[1]', place BIGINT PATH '$[2]', lane VARBINARY(510) PATH '$[3]',
                bytes BIGINT PATH '$[4]')) AS g) AS w
        WHERE w.lane IS NULL OR w.at = w.place ORDER BY w.since, w.seq LIMIT $4) AS g
{row {table}}
SET o.state = 'leased', o.attempt = o.attempt + 1, o.lease_owner = $1, o.receipt = $2, o.lease_until = {now} + $3
WHERE g.bytes_before < $10;
SELECT s.stop, o.seq, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       o.payload, o.metadata, o.content_type, o.source, o.occurred_at, o.due_at, o.attempt, o.rejections, o.lease_until
FROM (SELECT @inbox_stop AS stop) AS s LEFT JOIN (
    JSON_TABLE(@inbox_held, '$[*]' COLUMNS (seq BIGINT PATH '$[0]')) AS g {row {table}} AND o.receipt = $2) ON true;

-- Locks the rows of the leases and returns their numbers. What is to be done with them follows.
-- part: held
SELECT o.seq FROM {leases} {row {table}} WHERE o.receipt = g.receipt AND o.state = 'leased' {lock o};

-- Gives rows back, due at once where they stand in the order or after a delay. $1 leases.
-- part: release
{held};
UPDATE {leases} {row {table}}
SET o.state = '{waiting}', {unleased}, o.due_at = {delayed}
WHERE o.receipt = g.receipt AND o.state = 'leased';

-- How many rows wait, are leased and are dead, and the age of the oldest one that is due. $1 rows to count at most.
-- part: stats
SELECT (SELECT COUNT(*) FROM (SELECT 1 FROM {table} FORCE INDEX ({table}_due) WHERE {of_queue 2} state = '{waiting}' AND ordering_key IS NULL LIMIT $1) AS a)
         + (SELECT COUNT(*) FROM (SELECT 1 FROM {table} FORCE INDEX ({table}_due) WHERE {of_queue 2} state = '{waiting}' AND ordering_key >= '' LIMIT $1) AS b),
       (SELECT COUNT(*) FROM (SELECT 1 FROM {table} FORCE INDEX ({table}_due) WHERE {of_queue 2} state = 'leased' AND ordering_key IS NULL LIMIT $1) AS c)
         + (SELECT COUNT(*) FROM (SELECT 1 FROM {table} FORCE INDEX ({table}_due) WHERE {of_queue 2} state = 'leased' AND ordering_key >= '' LIMIT $1) AS d),
       (SELECT COUNT(*) FROM (SELECT 1 FROM {table} AS o WHERE {of_queue 2} o.state = 'dead' {dead} LIMIT $1) AS e),
       GREATEST(0, {now} - (SELECT GREATEST(MIN(due_at), 0) FROM (
           (SELECT due_at FROM {table} FORCE INDEX ({table}_due) WHERE {of_queue 2} state = '{waiting}' AND ordering_key IS NULL ORDER BY due_at LIMIT 1)
           UNION ALL
           (SELECT MIN(due_at) FROM (SELECT due_at FROM {table} FORCE INDEX ({table}_due) WHERE {of_queue 2} state = '{waiting}' AND ordering_key >= '' LIMIT $1) AS f)) AS oldest));

-- The following parts read the formats that internal/rowformat defines.

-- The retry queue of the consumer {1}.
-- part: retry_queue
CONCAT({1}, ' (waits for its next try)')

-- Whether the name {1} is a retry queue.
-- part: is_retry_queue
RIGHT(CAST({1} AS BINARY), 25) = ' (waits for its next try)'

-- The consumer that owns the queue {1}.
-- part: owner
CASE WHEN {is_retry_queue {1}} THEN LEFT({1}, CHAR_LENGTH({1}) - 25) ELSE {1} END

-- The other queue of the consumer that owns the queue {1}.
-- part: other_queue
CASE WHEN {is_retry_queue {1}} THEN LEFT({1}, CHAR_LENGTH({1}) - 25) ELSE {retry_queue {1}} END

-- Whether the row {1} of a retry queue is addressed by consumer alone.
-- part: any_topic
({1}.topic = '' OR {1}.metadata LIKE '%"watermill-inbox-delivered":"%"accepted_":true_"%' AND NOT ({from_broker {1}}))

-- Whether the header of the row {1} marks a broker's message.
-- part: from_broker
{1}.metadata LIKE '%"watermill-inbox-delivered":"%"broker_":true%'

-- Whether the row {1} holds an edited message from a broker.
-- part: edited
{1}.metadata LIKE '%"watermill-inbox-delivered":"%"operator_edited_":true%'

-- The consumer name {1} after its last slash. The bare and the qualified name of a handler have it in common.
-- part: last_segment
SUBSTRING_INDEX({1}, '/', -1)

-- The consumer of the row {1} after its first slash.
-- part: after_service
SUBSTRING({1}.consumer, INSTR({1}.consumer, '/') + 1)

-- Whether the queue {1} has no unhandled message with the id of the inbox row h.
-- part: not_in_queue
(SELECT 1 FROM inbox_stored AS f FORCE INDEX (inbox_stored_id) WHERE f.consumer = {1} AND f.message_id = h.message_id AND f.state <> 'processed') IS NULL

-- Whether the message of the inbox row h is not stored under the handler's bare name. Its replay there would need h.
-- part: not_stored_formerly
(INSTR(h.consumer, '/') = 0
 OR {not_in_queue {last_segment h.consumer}} AND {not_in_queue {retry_queue {last_segment h.consumer}}}
    AND ({after_service h} = {last_segment h.consumer}
         OR {not_in_queue {after_service h}} AND {not_in_queue {retry_queue {after_service h}}}))
