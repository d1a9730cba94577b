-- Statements of the outbox, for MySQL and MariaDB. What they take and return, says outbox.sql of Postgres; parts.sql has
-- what they share with others. The table names are the defaults; the library puts the configured ones in their place.

-- part: table
outbox_messages

-- part: waiting
pending

-- part: of_queue

-- part: by_queue

-- part: dead

-- part: and_in_order

-- part: or_duplicate

-- part: and_topic

-- The rows of outbox_messages_ids that belong to the row o.
-- part: with_ids
LEFT JOIN outbox_messages_ids AS a FORCE INDEX (PRIMARY) ON a.identity = CONCAT('i', o.topic, 0x00, o.message_id)
LEFT JOIN outbox_messages_ids AS b FORCE INDEX (PRIMARY) ON b.identity = CONCAT('k', o.tenant_id, 0x00, o.idempotency_key)

-- Whether nobody has either identity of the message g.
-- part: unknown
NOT EXISTS (SELECT 1 FROM outbox_messages_ids AS i WHERE i.identity = CONCAT('i', g.topic, 0x00, g.id))
      AND NOT EXISTS (SELECT 1 FROM outbox_messages_ids AS i WHERE i.identity = CONCAT('k', g.tenant, 0x00, g.k))

-- part: given_number
COALESCE(g.seq, {first} + g.n)

-- name: reserve
{reserve};

-- What is not there yet goes in by its identity, so that two batches in opposite order cannot wait for each other. The insert of the
-- identities waits while another transaction stages the same ones. Where they have been committed meanwhile, all begins anew. MariaDB stores empty payloads
-- without the CONVERT when it takes a temporary table.
-- name: append
{number}, @inbox_rows = $2;
{whole} SELECT JSON_ARRAYAGG(JSON_ARRAY(HEX(x.identity), x.seq)) INTO @inbox_new FROM (
    SELECT CONCAT('i', g.topic, 0x00, g.id) AS identity, {given_number} AS seq FROM {ids @inbox_rows} WHERE {unknown}
    UNION ALL
    SELECT CONCAT('k', g.tenant, 0x00, g.k), {given_number} FROM {ids @inbox_rows} WHERE {unknown} AND g.k IS NOT NULL) AS x;
INSERT INTO outbox_messages_ids (identity, seq)
SELECT UNHEX(u.identity), u.seq FROM JSON_TABLE(@inbox_new, '$[*]' COLUMNS (identity VARCHAR(1024) CHARACTER SET ascii PATH '$[0]', seq BIGINT PATH '$[1]')) AS u
ORDER BY u.identity
ON DUPLICATE REPEAT;
INSERT INTO outbox_messages (seq, topic, message_id, tenant_id, idempotency_key, ordering_key, lane,
                             payload, metadata, content_type, source, occurred_at, due_at)
SELECT i.seq, g.topic, g.id, g.tenant, g.k, g.ordering, g.ordering,
       UNHEX(CONVERT(g.payload USING ascii)), g.metadata, g.type, g.source, g.occurred, {due_time}
FROM {rows @inbox_rows}
STRAIGHT_JOIN outbox_messages_ids AS i FORCE INDEX (PRIMARY) ON i.identity = CONCAT('i', g.topic, 0x00, g.id)
WHERE i.seq = {given_number};
SELECT JSON_ARRAY(JSON_ARRAY(o.seq, CONVERT(o.topic USING utf8mb4), CONVERT(o.message_id USING utf8mb4), o.due_at)), ''
FROM {ids @inbox_rows} STRAIGHT_JOIN outbox_messages AS o FORCE INDEX (PRIMARY) ON o.seq = {given_number};

-- append for a single row, which is what most handlers send, in one round trip less. The arguments are those of Postgres. Where
-- either identity is taken, the first INSERT refuses both, and the rest is left out.
-- name: append_one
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

-- name: find
SELECT g.n, o.seq, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       o.payload, o.metadata, o.content_type, o.source, o.occurred_at, o.due_at
FROM {ids $1}
STRAIGHT_JOIN outbox_messages AS o FORCE INDEX (PRIMARY) ON o.seq = COALESCE(
    (SELECT i.seq FROM outbox_messages_ids AS i WHERE i.identity = CONCAT('i', g.topic, 0x00, g.id)),
    (SELECT i.seq FROM outbox_messages_ids AS i WHERE i.identity = CONCAT('k', g.tenant, 0x00, g.k)));

-- name: claim_bounded
{claim};

-- name: complete_claims
SELECT o.seq FROM {claims} {row outbox_messages} WHERE o.receipt = g.receipt AND o.state = 'leased' {lock o};
UPDATE {claims} {row outbox_messages}
SET o.state = 'forwarded', o.finished_at = {now}, o.lane = NULL, {unleased}
WHERE o.receipt = g.receipt AND o.state = 'leased';

-- name: remove_claims
SELECT o.seq FROM {claims} {row outbox_messages} WHERE o.receipt = g.receipt AND o.state = 'leased' {lock o};
DELETE o, a, b FROM {claims} {row outbox_messages} {with_ids}
WHERE o.receipt = g.receipt AND o.state = 'leased';

-- name: release
{release};

-- name: renew
{held};
UPDATE {leases} {row outbox_messages} SET o.lease_until = {now} + $2 WHERE o.receipt = g.receipt AND o.state = 'leased';

-- An UPDATE of several tables reads the old values only where they come from a table of their own.
-- name: reject
{held};
UPDATE (SELECT o.seq, g.delay, g.error, g.held, o.rejections + 1 AS rejections, o.rejections + 1 >= g.allowed AS dies
        FROM {leases} {row outbox_messages} WHERE o.receipt = g.receipt AND o.state = 'leased'
        LIMIT 1000000) AS g
{row outbox_messages}
SET o.rejections = g.rejections, o.last_error = g.error,
    o.state = IF(g.dies, 'dead', IF(g.held, 'leased', 'pending')),
    o.finished_at = IF(g.dies, {now}, NULL), o.lane = IF(g.dies, NULL, o.ordering_key),
    o.receipt = IF(g.held AND NOT g.dies, o.receipt, NULL),
    o.lease_owner = IF(g.held AND NOT g.dies, o.lease_owner, NULL),
    o.lease_until = IF(g.held AND NOT g.dies, o.lease_until, NULL),
    o.due_at = IF(g.dies OR g.held, o.due_at, {delayed});

-- name: purge_numbers
{purge_numbers};

-- name: purge
{whole} SELECT JSON_ARRAYAGG(seq) INTO @inbox_gone
FROM (SELECT seq FROM outbox_messages FORCE INDEX (outbox_messages_finished)
      WHERE state = $1 AND finished_at < {now} - $2 ORDER BY finished_at LIMIT $3 FOR UPDATE SKIP LOCKED) AS old;
DELETE a, b FROM {seqs @inbox_gone} {row outbox_messages} {with_ids};
DELETE o FROM {seqs @inbox_gone} {row outbox_messages};

-- name: stats
{stats};

-- part: fits
o.seq > $2 AND ($3 = '' OR o.topic = $3) AND ($4 = '' OR o.tenant_id = $4) AND ($5 = '' OR o.ordering_key = $5)
         AND ($6 = '' OR LOCATE($6, o.last_error) > 0) AND ($7 = 0 OR COALESCE(o.finished_at, o.due_at) <= {now} - $7)

-- name: list
SELECT o.seq, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       CASE WHEN $9 THEN o.payload END, o.metadata, o.content_type, o.source, o.occurred_at, o.due_at,
       o.state, o.attempt, o.rejections, o.lease_owner, o.lease_until, o.last_error, o.finished_at
FROM (SELECT seq FROM (
        (SELECT o.seq FROM outbox_messages AS o FORCE INDEX (outbox_messages_finished)
         WHERE $1 IN ('pending', 'leased', 'dead') AND o.state = $1 AND {fits} ORDER BY o.seq LIMIT $8)
        UNION ALL
        (SELECT o.seq FROM outbox_messages AS o FORCE INDEX (PRIMARY)
         WHERE $1 IN ('', 'forwarded') AND ($1 = '' OR o.state = $1) AND {fits} ORDER BY o.seq LIMIT $8)) AS found
      ORDER BY seq LIMIT $8) AS g
{row outbox_messages}
ORDER BY o.seq;

-- name: requeue
{number};
UPDATE (SELECT o.seq, ROW_NUMBER() OVER (ORDER BY o.seq) - 1 AS place FROM {seqs $1} {row outbox_messages} WHERE o.state = 'dead') AS g
{row outbox_messages}
SET o.seq = {first} + g.place, o.lane = o.ordering_key, o.state = 'pending', o.due_at = {now}, o.attempt = 0, o.rejections = 0, o.finished_at = NULL;
UPDATE outbox_messages AS o FORCE INDEX (PRIMARY)
STRAIGHT_JOIN outbox_messages_ids AS a FORCE INDEX (PRIMARY) ON a.identity = CONCAT('i', o.topic, 0x00, o.message_id)
SET a.seq = o.seq WHERE {numbered o.};
UPDATE outbox_messages AS o FORCE INDEX (PRIMARY)
STRAIGHT_JOIN outbox_messages_ids AS a FORCE INDEX (PRIMARY) ON a.identity = CONCAT('k', o.tenant_id, 0x00, o.idempotency_key)
SET a.seq = o.seq WHERE {numbered o.};
SELECT seq FROM outbox_messages WHERE {numbered};

-- name: discard
SELECT o.seq FROM {seqs $1} {row outbox_messages} WHERE o.state = 'dead' {lock o};
DELETE o, a, b FROM {seqs $1} {row outbox_messages} {with_ids} WHERE o.state = 'dead';

-- name: version
SELECT MAX(version) FROM inbox_schema;

-- Whether the tables are there, with their columns. It reads no row.
-- name: probe
SELECT o.seq, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key, o.payload, o.metadata, o.content_type, o.source,
       o.occurred_at, o.due_at, o.state, o.attempt, o.rejections, o.lease_owner, o.receipt, o.lease_until, o.last_error, o.finished_at, o.lane,
       i.identity, i.seq, n.id
FROM outbox_messages AS o, outbox_messages_ids AS i, outbox_messages_numbers AS n WHERE false;
