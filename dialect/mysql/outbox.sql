-- Outbox statements for MySQL and MariaDB.
-- The contracts are in ../postgres/outbox.sql.
--
-- The table outbox_messages_ids enforces uniqueness. It has one identity row for each message's topic and
-- ID, and another for its tenant and idempotency key, if it has a key.
--
-- The SQL fragments below fill in the placeholders of the claims and of count_backlog in parts.sql, which
-- the outbox shares with the inbox. Most are empty, because the outbox is a single queue and has no
-- consumers.

-- part: table
outbox_messages

-- part: waiting
pending

-- part: of_queue

-- part: dead

-- part: and_in_order

-- part: or_duplicate

-- part: and_topic

-- The last column of a claim.
-- part: and_last_column
, o.unclassified

-- part: keys_after
{anew '' AS nothing} STRAIGHT_JOIN outbox_messages AS y FORCE INDEX (outbox_messages_order) ON y.lane > CONCAT({1}, a.nothing)

-- Joins the outbox row o to its rows in outbox_messages_ids, the table that enforces uniqueness.
-- The alias a is the row for its topic and message ID, and b is the row for its idempotency key.
-- part: with_ids
LEFT JOIN outbox_messages_ids AS a FORCE INDEX (PRIMARY) ON a.identity = CONCAT('i', o.topic, 0x00, o.message_id)
LEFT JOIN outbox_messages_ids AS b FORCE INDEX (PRIMARY) ON b.identity = CONCAT('k', o.tenant_id, 0x00, o.idempotency_key)

-- The sequence number of the message that has an identity, or NULL. {1} lists the identity's parts.
-- part: holder
(SELECT i.seq FROM outbox_messages_ids AS i WHERE i.identity = CONCAT({1}))

-- The sequence number of the message g that is being inserted. It is g.seq if the caller reserved a
-- number in advance. Otherwise it is the first number of the block reserved for this statement,
-- plus the message's position g.n.
-- part: given_number
COALESCE(g.seq, {first} + g.n)

-- name: reserve_numbers
{reserve};

-- Like append_binary, without $3. Each message has the field payload, in hexadecimal. It returns one row
-- per inserted message: the JSON array [[seq, topic, id, due]], and an empty string.
--
-- The rows of outbox_messages_ids, which enforces uniqueness, are inserted first and in sorted
-- order, so that two transactions with the same messages cannot deadlock. That insert waits for any
-- open transaction that has inserted the same message. If that transaction commits, the library
-- runs the statement again, which then skips the duplicate.
--
-- There is no append_binary. The driver sends the arguments of a prepared statement as text, so the
-- server would corrupt a binary payload if the client and connection character sets differ.
--
-- Without the CONVERT of the payload, MariaDB stores empty payloads when it uses a temporary table.
-- name: append_hex
{number}, @inbox_rows = $2;
{whole} SELECT CAST(JSON_ARRAYAGG(JSON_ARRAY(g.n)) AS BINARY) INTO @inbox_skipped FROM {ids @inbox_rows}
WHERE {holder 'i', g.topic, 0x00, g.id} IS NOT NULL OR g.k IS NOT NULL AND {holder 'k', g.tenant, 0x00, g.k} IS NOT NULL;
INSERT INTO outbox_messages_ids (identity, seq)
SELECT x.identity, x.seq FROM (
    SELECT CONCAT('i', g.topic, 0x00, g.id) AS identity, {given_number} AS seq FROM {ids @inbox_rows} WHERE {is_new}
    UNION ALL
    SELECT CONCAT('k', g.tenant, 0x00, g.k), {given_number} FROM {ids @inbox_rows} WHERE g.k IS NOT NULL AND {is_new}) AS x
ORDER BY x.identity
ON DUPLICATE REPEAT;
INSERT INTO outbox_messages (seq, topic, message_id, tenant_id, idempotency_key, ordering_key, lane,
                             payload, metadata, content_type, source, occurred_at, due_at)
SELECT {given_number}, g.topic, g.id, g.tenant, g.k, g.ordering, g.ordering,
       UNHEX(CONVERT(g.payload USING ascii)), g.metadata, g.type, g.source, g.occurred, {due_time}
FROM {rows @inbox_rows}
WHERE {is_new};
SELECT JSON_ARRAY(JSON_ARRAY(o.seq, CONVERT(o.topic USING utf8mb4), CONVERT(o.message_id USING utf8mb4), o.due_at)), ''
FROM {ids @inbox_rows} STRAIGHT_JOIN outbox_messages AS o FORCE INDEX (PRIMARY) ON o.seq = {given_number};

-- Inserts a single message, with the same behavior and result as append_hex, and saves one round trip.
-- append_one_binary describes its arguments.
--
-- If the topic and ID or the idempotency key already exist, the insert into outbox_messages_ids
-- fails as a whole and the remaining steps are skipped.
-- name: append_one_hex
{number};
INSERT INTO outbox_messages_ids (identity, seq)
SELECT CONCAT('i', CAST($2 AS BINARY), 0x00, CAST($3 AS BINARY)), {first}
UNION ALL
SELECT CONCAT('k', CAST($4 AS BINARY), 0x00, CAST($5 AS BINARY)), {first} FROM DUAL WHERE $5 IS NOT NULL
ON DUPLICATE STOP;
INSERT INTO outbox_messages (seq, topic, message_id, tenant_id, idempotency_key, ordering_key, lane,
                             payload, metadata, content_type, source, occurred_at, due_at)
SELECT {first}, $2, $3, $4, $5, $6, $6, UNHEX($7), $8, $9, $10, $11, COALESCE($12, LEAST(COALESCE($11, {now}), {now}));
SELECT JSON_ARRAY(JSON_ARRAY(seq, CONVERT(topic USING utf8mb4), CONVERT(message_id USING utf8mb4), due_at)), ''
FROM outbox_messages WHERE seq = {first};

-- name: find_duplicates
SELECT g.n, o.seq, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       o.payload, o.metadata, o.content_type, o.source, o.occurred_at, o.due_at, o.state = 'canceled', o.erased_at IS NOT NULL
FROM {ids $1}
STRAIGHT_JOIN outbox_messages AS o FORCE INDEX (PRIMARY) ON o.seq = COALESCE(
    (SELECT i.seq FROM outbox_messages_ids AS i WHERE i.identity = CONCAT('k', g.tenant, 0x00, g.k)),
    (SELECT i.seq FROM outbox_messages_ids AS i WHERE i.identity = CONCAT('i', g.topic, 0x00, g.id)));

-- Like claim_marked, without the mark and the column of the lowest sequence number. See the claim part in
-- parts.sql for the steps.
-- name: claim_bounded
{claim};

-- It has the arguments and columns of claim_bounded, and takes the ordering keys from the due rows and the
-- expired leases. The first column is '+' if it reached the limit $7, and NULL otherwise.
-- name: claim_due_keys
{claim_due_keys};

-- Whether the topic filter in the argument {1} selects the row o.
-- part: selected
HEX(o.topic) REGEXP JSON_UNQUOTE(JSON_EXTRACT({1}, '$.regexp'))

-- A WITH clause whose table topics lists the topics of the outbox, if @inbox_more is true. It works
-- like consumers_in in planner.sql, and needs its LIMIT for the same reason.
-- part: with_topics
{whole} WITH RECURSIVE walk (previous, name) AS (
    SELECT MIN(topic), MIN(topic) FROM outbox_messages FORCE INDEX (outbox_messages_topic) HAVING @inbox_more
    UNION ALL
    SELECT name, (SELECT topic FROM {topics_after walk.name} LIMIT 1) FROM walk WHERE name IS NOT NULL
), topics AS (
    SELECT name AS topic FROM walk WHERE name IS NOT NULL
    UNION SELECT topic FROM walk STRAIGHT_JOIN {topics_after walk.previous} AND topic < walk.name
    LIMIT 9223372036854775807
)

-- part: topics_after
{anew '' AS nothing} STRAIGHT_JOIN outbox_messages FORCE INDEX (outbox_messages_topic) ON topic > CONCAT({1}, a.nothing)

-- A FROM clause for the due, unclaimed rows o of the topic k.topic, by ordering key and due time. {1}
-- adds columns to the table a.
-- part: of_topic
{anew 'pending' AS state, '' AS nothing, {now} AS now, {1}}
        STRAIGHT_JOIN outbox_messages AS o FORCE INDEX (outbox_messages_topic)
        ON o.topic >= CONCAT(k.topic, a.nothing) AND o.topic <= CONCAT(k.topic, a.nothing) AND o.state = a.state AND o.due_at <= a.now

-- Like of_topic, for the rows without an ordering key that are not due before $8 of a claim.
-- part: unkeyed_of_topic
{of_topic CAST(NULL AS BINARY) AS no_key, {due_from} AS since} AND o.ordering_key <=> a.no_key AND o.due_at >= a.since

-- The smallest ordering key after $2, or '' if $2 is empty.
-- part: first_key
CONCAT($2, IF(LENGTH($2) = 0, '', 0x00))

-- Whether the row o is the head of an ordering key after $2, is selected by the filter $1, and can be
-- leased.
-- part: claimable
o.lane >= {first_key} AND {selected $1} AND {free o} AND o.seq = {key_head o.lane}

-- Like list_claimable_keys_marked, without the mark and the second column.
--
-- It uses the first of three searches that does not reach the limit $3, or else the last:
--   1. The due rows of all topics. This search skips scheduled rows.
--   2. The rows of the selected topics that have an ordering key. This search skips other topics.
--   3. All ordering keys in sorted order, until $3 of them qualify.
-- name: list_claimable_keys
{whole} SELECT JSON_ARRAYAGG(seq), COUNT(*) >= $3 INTO @inbox_due, @inbox_more FROM (
    SELECT seq FROM outbox_messages FORCE INDEX (outbox_messages_time) WHERE state = 'pending' AND due_at <= {now} LIMIT $3) AS due;
{with_topics}
{select_deep} IF(@inbox_more, JSON_ARRAYAGG(seq), @inbox_due), COUNT(*) >= $3 INTO @inbox_due, @inbox_more FROM (
    (SELECT o.seq FROM (SELECT o.topic FROM topics AS o WHERE {selected $1}) AS k
     STRAIGHT_JOIN {of_topic CAST({first_key} AS BINARY) AS first_key} AND o.ordering_key >= a.first_key
     WHERE o.seq + 0 = {key_head o.ordering_key} LIMIT $3) {ranged NULL}) AS due;
SELECT o.lane FROM {seqs @inbox_due} {row outbox_messages} WHERE NOT @inbox_more AND {claimable}
UNION
SELECT o.lane FROM outbox_messages AS o FORCE INDEX (outbox_messages_due)
WHERE NOT @inbox_more AND o.state = 'leased' AND o.ordering_key >= '' AND {claimable}
UNION
(SELECT o.lane FROM outbox_messages AS o FORCE INDEX (outbox_messages_order) WHERE @inbox_more AND {claimable} ORDER BY o.lane LIMIT $3)
ORDER BY lane LIMIT $3;

-- Step 1 of claim_topics.
-- part: given_heads
{whole} SELECT JSON_ARRAYAGG(scan.seq), NULL INTO @inbox_heads, @inbox_stop FROM (
    SELECT {key_head UNHEX(g.k)} AS seq FROM JSON_TABLE($6, '$[*]' COLUMNS (k VARCHAR(510) CHARACTER SET ascii PATH '$')) AS g LIMIT $7) AS scan
WHERE scan.seq IS NOT NULL

-- Step 3 reads as many rows as it does without a filter. If it reaches that limit and the selected rows
-- among them cannot fill two claims, the next step replaces them with the oldest rows of each selected
-- topic. It reads the additional rows for concurrent claims from only one topic.
-- name: claim_topics
{given_heads};
{claim_lanes AND {selected $11}};
{whole} SELECT JSON_ARRAYAGG(IF(due.selected, due.seq, NULL)), COUNT(*) >= $4 + 2000 AND SUM(due.selected) < LEAST(2 * $4, COUNT(*))
INTO @inbox_due, @inbox_more FROM (
    (SELECT o.seq, o.due_at, {selected $11} AS selected {unkeyed} LIMIT $4) UNION ALL (SELECT o.seq, o.due_at, {selected $11} {unkeyed} LIMIT $4, 2000)
    ORDER BY due_at, seq) AS due;
{with_topics}, stops AS (
    SELECT DISTINCT k.topic, (SELECT o.seq FROM {unkeyed_of_topic} {in_index_order o} LIMIT $4, 1) AS stop
    FROM (SELECT o.topic FROM topics AS o WHERE {selected $11}) AS k
)
{select_deep} IF(@inbox_more, JSON_ARRAYAGG(due.seq), @inbox_due) INTO @inbox_due FROM (
    SELECT o.seq, o.due_at FROM stops AS k LEFT JOIN outbox_messages AS s FORCE INDEX (PRIMARY) ON s.seq = k.stop
    STRAIGHT_JOIN {unkeyed_of_topic}
        AND (o.due_at < COALESCE(s.due_at, 9223372036854775807) OR o.due_at = s.due_at AND o.seq < s.seq)
    UNION ALL
    (SELECT o.seq, o.due_at FROM (SELECT topic FROM stops WHERE stop IS NOT NULL ORDER BY stop LIMIT 1) AS k
     STRAIGHT_JOIN {unkeyed_of_topic} LIMIT $4, 2000)
    ORDER BY due_at, seq LIMIT 100000000) AS due;
{claim_lease};

-- name: read_clock
SELECT {now};

-- name: complete_claims
SELECT o.seq FROM {claims} {row outbox_messages} WHERE o.lease_token = g.lease_token AND o.state = 'leased' {lock o};
UPDATE {claims} {row outbox_messages}
SET o.state = 'forwarded', o.finished_at = {now}, o.lane = NULL, {unleased},
    o.outage_error = NULL, o.outage_since = NULL, o.outage_seen_at = NULL
WHERE o.lease_token = g.lease_token AND o.state = 'leased';

-- name: remove_claims
SELECT o.seq FROM {claims} {row outbox_messages} WHERE o.lease_token = g.lease_token AND o.state = 'leased' {lock o};
DELETE o, a, b FROM {claims} {row outbox_messages} {with_ids}
WHERE o.lease_token = g.lease_token AND o.state = 'leased';

-- It ignores $2.
-- name: has_claimable_rows
SELECT COUNT(*) >= 32 OR COALESCE(MAX(free), 0) FROM (
    (SELECT 1 AS free FROM outbox_messages AS o FORCE INDEX (outbox_messages_due)
     WHERE o.state = 'pending' AND o.ordering_key IS NULL AND o.due_at <= {now}
       AND o.due_at >= IF($1 > -72057594037927936, $1, -9223372036854775807 - 1) LIMIT 1)
    UNION ALL
    (SELECT {free o} FROM outbox_messages AS o FORCE INDEX (outbox_messages_order) WHERE o.lane >= '' LIMIT 32)) AS unfinished;

-- name: release_claims
{held};
UPDATE {leases} {row outbox_messages}
SET o.state = 'pending', {unleased}, o.due_at = {delayed}, o.attempt = o.attempt - COALESCE(g.unused, 0),
    o.outage_error = IF({in_outage}, g.error, o.outage_error),
    o.outage_since = IF({in_outage}, COALESCE(o.outage_since, {now}), o.outage_since),
    o.outage_seen_at = IF({in_outage}, {now}, o.outage_seen_at)
WHERE o.lease_token = g.lease_token AND o.state = 'leased';

-- part: in_outage
g.error IS NOT NULL AND o.rejections = 0

-- name: renew_claims
{held};
UPDATE {leases} {row outbox_messages} SET o.lease_until = {now} + $2 WHERE o.lease_token = g.lease_token AND o.state = 'leased';

-- The new count is computed in a derived table, because an assignment in a multi-table UPDATE may read a
-- column that the same statement has already changed. The LIMIT stops the optimizer from merging the
-- derived table into the UPDATE.
-- name: reject_claims
{held};
UPDATE (SELECT o.seq, g.delay, g.error, g.held, o.rejections + 1 AS rejections, o.rejections + 1 >= g.allowed AS dies,
               o.unclassified + COALESCE(g.unclassified, 0) AS unclassified
        FROM {rejections} {row outbox_messages} WHERE o.lease_token = g.lease_token AND o.state = 'leased'
        LIMIT 1000000) AS g
{row outbox_messages}
SET o.rejections = g.rejections, o.unclassified = g.unclassified, o.last_error = g.error,
    o.outage_error = NULL, o.outage_since = NULL, o.outage_seen_at = NULL,
    o.state = IF(g.dies, 'dead', IF(g.held, 'leased', 'pending')),
    o.finished_at = IF(g.dies, {now}, NULL), o.lane = IF(g.dies, NULL, o.ordering_key),
    o.lease_token = IF(g.held AND NOT g.dies, o.lease_token, NULL),
    o.lease_owner = IF(g.held AND NOT g.dies, o.lease_owner, NULL),
    o.lease_until = IF(g.held AND NOT g.dies, o.lease_until, NULL),
    o.due_at = IF(g.dies OR g.held, o.due_at, {delayed});

-- Expands the argument of reject_claims into the table g.
-- part: rejections
JSON_TABLE($1, '$[*]' COLUMNS (seq BIGINT PATH '$.seq', lease_token VARBINARY(64) PATH '$.lease_token', delay BIGINT PATH '$.delay',
    error TEXT CHARACTER SET utf8mb4 PATH '$.error', held TINYINT PATH '$.held', allowed BIGINT PATH '$.allowed',
    unclassified INT PATH '$.unclassified')) AS g

-- Deletes old rows from outbox_messages_numbers, which gains a row for each reserved block of
-- sequence numbers. The newest row is kept.
--
-- Arguments: $1 maximum number of rows to delete.
-- name: purge_numbers
{purge_numbers};

-- MySQL has no partial indexes, so outbox_messages_outage is sorted by the time of the first error.
-- name: list_outage_errors
SELECT seq, topic, message_id, outage_error, outage_since, outage_seen_at, {now}
FROM outbox_messages FORCE INDEX (outbox_messages_outage) WHERE outage_since IS NOT NULL ORDER BY outage_since DESC, seq DESC LIMIT $1;

-- name: count_backlog
{stats {earliest}};

-- Whether the row o matches the filters $2 to $7 of list_messages.
-- part: fits
o.seq > $2 AND (LENGTH($3) = 0 OR o.topic = $3) AND (LENGTH($4) = 0 OR o.tenant_id = $4) AND (LENGTH($5) = 0 OR o.ordering_key = $5)
         AND (LENGTH($6) = 0 OR LOCATE($6, o.last_error) > 0) AND ($7 = 0 OR COALESCE(o.finished_at, o.due_at) <= {now} - $7)

-- The unfinished rows of one ordering key have their own index.
-- name: list_messages
{page (SELECT o.seq FROM outbox_messages AS o FORCE INDEX (outbox_messages_listed)
         WHERE $1 <> '' AND NOT {of_key} AND o.state = $1 AND {fits} ORDER BY o.seq LIMIT $8)
        UNION ALL
        (SELECT o.seq FROM outbox_messages AS o FORCE INDEX (outbox_messages_listed)
         WHERE $1 = 'forwarded' AND o.state = 'canceled' AND {fits} ORDER BY o.seq LIMIT $8)
        UNION ALL
        (SELECT o.seq FROM outbox_messages AS o FORCE INDEX (outbox_messages_order)
         WHERE {of_key} AND o.lane = $5 AND o.state = $1 AND {fits} ORDER BY o.seq LIMIT $8)
        UNION ALL
        (SELECT o.seq FROM outbox_messages AS o FORCE INDEX (PRIMARY) WHERE $1 = '' AND {fits} ORDER BY o.seq LIMIT $8)};

-- part: of_key
($1 IN ('pending', 'leased') AND LENGTH($5) > 0)

-- The result of list_messages for the sequence numbers that the query {1} returns.
-- part: page
SELECT o.seq, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       CASE WHEN $9 THEN o.payload END, o.metadata, o.content_type, o.source, o.occurred_at, o.due_at,
       o.state, o.attempt, o.rejections, o.lease_owner, o.lease_until, o.last_error, o.finished_at, o.erased_at IS NOT NULL
FROM (SELECT seq FROM ({1}) AS found ORDER BY seq LIMIT $8) AS g
{row outbox_messages}
ORDER BY o.seq

-- name: requeue_dead_rows
{number};
UPDATE (SELECT o.seq, ROW_NUMBER() OVER (ORDER BY o.seq) - 1 AS place FROM {seqs $1} {row outbox_messages} WHERE o.state = 'dead') AS g
{row outbox_messages}
SET o.seq = {first} + g.place, o.lane = o.ordering_key, o.state = 'pending', o.due_at = {now}, o.attempt = 0, o.rejections = 0, o.unclassified = 0, o.finished_at = NULL;
UPDATE outbox_messages AS o FORCE INDEX (PRIMARY)
STRAIGHT_JOIN outbox_messages_ids AS a FORCE INDEX (PRIMARY) ON a.identity = CONCAT('i', o.topic, 0x00, o.message_id)
SET a.seq = o.seq WHERE {numbered o.};
UPDATE outbox_messages AS o FORCE INDEX (PRIMARY)
STRAIGHT_JOIN outbox_messages_ids AS a FORCE INDEX (PRIMARY) ON a.identity = CONCAT('k', o.tenant_id, 0x00, o.idempotency_key)
SET a.seq = o.seq WHERE {numbered o.};
SELECT seq FROM outbox_messages WHERE {numbered};

-- name: discard_dead_rows
SELECT o.seq FROM {seqs $1} {row outbox_messages} WHERE o.state = 'dead' {lock o};
DELETE o, a, b FROM {seqs $1} {row outbox_messages} {with_ids} WHERE o.state = 'dead';
