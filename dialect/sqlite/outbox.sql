-- Outbox statements for SQLite.
-- The contracts are in ../postgres/outbox.sql.
--
-- SQLite has only one writer at a time, and with _txlock=immediate a transaction takes the write lock when
-- it begins. The statements therefore need no row locks, rows are inserted in the order given, and there
-- is no statement reserve_numbers.

-- It returns one row per inserted message: the JSON array [[seq, topic, id, due]], and an empty string.
--
-- substr returns NULL for an empty blob.
-- name: append_binary
INSERT INTO outbox_messages (topic, message_id, tenant_id, idempotency_key, ordering_key,
                             payload, metadata, content_type, source, occurred_at, due_at)
SELECT g.value ->> 'topic', g.value ->> 'id', g.value ->> 'tenant', g.value ->> 'key', g.value ->> 'ordering',
       coalesce(substr(?3, g.value ->> 'start', g.value ->> 'size'), x''),
       g.value ->> 'metadata', g.value ->> 'type', g.value ->> 'source', g.value ->> 'occurred',
       coalesce(g.value ->> 'due', min(coalesce(g.value ->> 'occurred', 9223372036854775807),
                                       CAST(unixepoch('subsec') * 1000000 AS INTEGER)))
FROM json_each(?2) AS g
WHERE ?1 IS NOT NULL
ORDER BY g.key
ON CONFLICT DO NOTHING
RETURNING json_array(json_array(seq, topic, message_id, due_at)), '';

-- name: find_duplicates
SELECT g.value ->> 'n', o.seq, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       o.payload, o.metadata, o.content_type, o.source, o.occurred_at, o.due_at, o.state = 'canceled', o.erased_at IS NOT NULL
FROM json_each(?1) AS g
CROSS JOIN outbox_messages AS o ON {seq o} = coalesce(
    (SELECT m.seq FROM outbox_messages AS m WHERE m.tenant_id = g.value ->> 'tenant' AND m.idempotency_key = g.value ->> 'key'),
    (SELECT m.seq FROM outbox_messages AS m WHERE m.topic = g.value ->> 'topic' AND m.message_id = g.value ->> 'id'));

-- Like claim_marked, without the mark and the column of the lowest sequence number. ?7 is not enforced,
-- but must be positive.
--
-- The first column is a cursor for the scan of ordering keys: the last key whose oldest unfinished row was
-- available for leasing. If this claim reached its row or byte limit, the next claim continues after that
-- key. If nothing was leased, there are no rows.
--
-- Other programs may write due_at as text, as SQLite's date functions do. Text sorts after all
-- numbers, so due_at >= '' detects it. Leasing a row converts its due time to a number.
--
-- Without the + after each LIMIT, SQLite would compile the statement again for every execution.
-- name: claim_bounded
WITH RECURSIVE {ranges 'pending'}, ready AS NOT MATERIALIZED (
    SELECT o.ordering_key FROM ranges AS r CROSS JOIN outbox_messages AS o WHERE {has_key o} AND {in_range}
), {scan_ready ?6}, {lanes}, {due}, {lease};

-- The first ordering key after {1}, or the first of all if {1} is empty.
-- part: first_key
SELECT min(ordering_key) FROM outbox_messages
WHERE state IN ('pending', 'leased') AND ordering_key IS NOT NULL AND ordering_key >= {1} AND (ordering_key > {1} OR {1} = '')

-- part: next_key
SELECT min(o.ordering_key) FROM outbox_messages AS o
WHERE o.state IN ('pending', 'leased') AND o.ordering_key IS NOT NULL AND o.ordering_key > scan.ordering_key

-- The head o of each key in scan, if it can be leased.
-- part: free_heads
scan CROSS JOIN outbox_messages AS o
WHERE {seq o} = (
    SELECT h.seq FROM outbox_messages AS h
    WHERE h.state IN ('pending', 'leased') AND h.ordering_key IS NOT NULL AND {selective h.ordering_key = scan.ordering_key}
    ORDER BY h.seq LIMIT 1)
  AND CASE o.state WHEN 'pending' THEN CASE WHEN o.due_at >= '' THEN coalesce(unixepoch(o.due_at, 'subsec') * 1000000, 0) ELSE o.due_at END <= {now} ELSE o.lease_until < {now} END

-- The lanes of the keys in scan. In the parts lanes, due and lease, {1} is an optional extra condition
-- on the row o.
-- part: lanes
heads(seq, ordering_key) AS MATERIALIZED (
    SELECT o.seq, o.ordering_key FROM {free_heads} AND ?7 > 0 {1}
    LIMIT +?4
), lanes(seq, since, free) AS MATERIALIZED (
    SELECT o.seq, max(CASE WHEN o.due_at >= '' THEN coalesce(unixepoch(o.due_at, 'subsec') * 1000000, 0) ELSE o.due_at END) OVER upto,
           min(CASE o.state WHEN 'pending' THEN CASE WHEN o.due_at >= '' THEN coalesce(unixepoch(o.due_at, 'subsec') * 1000000, 0) ELSE o.due_at END <= {now} ELSE o.lease_until < {now} END {1}) OVER upto
    FROM heads CROSS JOIN outbox_messages AS o ON {seq o} IN (
        SELECT r.seq FROM outbox_messages AS r
        WHERE r.state IN ('pending', 'leased') AND r.ordering_key IS NOT NULL AND {selective r.ordering_key = heads.ordering_key}
        ORDER BY r.seq LIMIT +?5)
    WINDOW upto AS (PARTITION BY +o.ordering_key ORDER BY +o.seq)
)

-- part: is_due
o.due_at <= {now} AND o.due_at >= CASE WHEN ?8 > -72057594037927936 THEN ?8 ELSE -9e999 END

-- The oldest due rows without an ordering key.
-- part: due
due(seq, since) AS MATERIALIZED (
    SELECT o.seq, o.due_at FROM outbox_messages AS o
    WHERE {by_index o} AND o.state = 'pending' AND o.ordering_key IS NULL AND {is_due} {1}
    ORDER BY o.due_at, o.seq LIMIT +?4
)

-- The rest of a claim. It leases rows of lanes and due, and the other rows without an ordering key.
-- part: lease
dated(seq, since) AS MATERIALIZED (
    SELECT o.seq, 0 FROM outbox_messages AS o
    WHERE {by_index o} AND o.state = 'pending' AND o.ordering_key IS NULL AND o.due_at >= ''
      AND coalesce(unixepoch(o.due_at, 'subsec') * 1000000, 0) <= {now} {1}
    LIMIT +?4
), expired(seq, since) AS MATERIALIZED (
    SELECT o.seq, o.due_at FROM outbox_messages AS o
    WHERE {by_index o} AND ?9 AND o.state = 'leased' AND o.ordering_key IS NULL AND o.lease_until < {now} {1}
    ORDER BY o.lease_until, o.seq LIMIT +?4
), oldest(seq, since) AS MATERIALIZED (
    SELECT seq, since FROM (
        SELECT seq, since FROM due
        UNION ALL SELECT seq, since FROM dated
        UNION ALL SELECT seq, since FROM expired
        UNION ALL SELECT seq, since FROM lanes WHERE free
    ) ORDER BY since, seq LIMIT +?4
), sized(seq, since, bytes) AS MATERIALIZED (
    SELECT o.seq, oldest.since, length(o.payload) + length(CAST(o.metadata AS BLOB))
    FROM oldest CROSS JOIN outbox_messages AS o ON {seq o} = oldest.seq
), picked(seq) AS MATERIALIZED (
    SELECT seq FROM (SELECT seq, sum(bytes) OVER (ORDER BY since, seq ROWS UNBOUNDED PRECEDING) - bytes AS bytes_before FROM sized)
    WHERE bytes_before < ?10
)
UPDATE outbox_messages AS o
SET state = 'leased', attempt = attempt + 1, lease_owner = ?1, lease_token = ?2,
    lease_until = CAST(unixepoch('subsec') * 1000000 AS INTEGER) + ?3,
    due_at = CASE WHEN due_at >= '' THEN coalesce(CAST(unixepoch(due_at, 'subsec') * 1000000 AS INTEGER), 0) ELSE due_at END
WHERE {seq o} IN (SELECT seq FROM picked)
RETURNING (SELECT max(ordering_key) FROM heads), seq, topic, message_id, tenant_id, idempotency_key, ordering_key,
          payload, metadata, content_type, source, occurred_at, due_at, attempt, rejections, lease_until, unclassified

-- part: patterns
patterns(name, prefix, selects) AS MATERIALIZED (
    SELECT value ->> 'name', value ->> 'prefix', value ->> 'selects' FROM json_each({1}, '$.patterns')
)

-- Whether the topic filter selects the row o: a selecting pattern matches, and no excluding pattern
-- does. LIKE would ignore case. Another program may have stored the topic as a BLOB.
-- part: selected
(SELECT min(p.selects) IS 1 FROM patterns AS p WHERE p.name = iif(p.prefix, substr(CAST(o.topic AS TEXT), 1, length(p.name)), CAST(o.topic AS TEXT)))

-- Like list_claimable_keys_marked, without the mark and the second column.
--
-- The order is that of scan. ORDER BY would make SQLite finish the scan before it applies the limit.
-- name: list_claimable_keys
WITH RECURSIVE {patterns ?1}, {topics}, {ranges 'pending'}, ready AS NOT MATERIALIZED (
    SELECT o.ordering_key FROM topics AS t CROSS JOIN ranges AS r CROSS JOIN outbox_messages AS o
    WHERE r.state <> 'leased' AND {unclaimed o} AND {selective o.topic = t.topic} AND (o.ordering_key IS NULL) = 0 AND o.due_at BETWEEN r.low AND r.high
    UNION ALL
    SELECT o.ordering_key FROM outbox_messages AS o WHERE {has_key o} AND {selective o.state = 'leased'} AND o.lease_until < {now}
), {scan_ready ?2}
SELECT o.ordering_key FROM {free_heads} AND {selected} LIMIT +?3;

-- Whether the row {1} is in the index outbox_messages_topic.
-- part: unclaimed
{1}.finished_at IS NULL AND {1}.lease_token IS NULL

-- part: first_topic
SELECT o.topic FROM outbox_messages AS o {sorted} WHERE {unclaimed o} {1} ORDER BY o.topic, o.ordering_key IS NULL LIMIT 1

-- The selected topics that have unclaimed rows. It skips from topic to topic in the index.
-- part: topics
known(topic) AS (
    SELECT ({first_topic})
    UNION ALL
    SELECT ({first_topic AND o.topic > known.topic}) FROM known WHERE known.topic IS NOT NULL
), topics(topic) AS MATERIALIZED (
    SELECT o.topic FROM known AS o WHERE {selected}
)

-- It also looks up each key as a BLOB, which another program may have stored.
-- name: claim_topics
WITH RECURSIVE {patterns ?11}, {topics}, {scan_given}, {lanes AND {selected}}, due(seq, since) AS MATERIALIZED (
    SELECT d.seq, d.due_at FROM topics AS t CROSS JOIN outbox_messages AS d ON {seq d} IN (
        SELECT o.seq FROM outbox_messages AS o
        WHERE {unclaimed o} AND {selective o.topic = t.topic} AND (o.ordering_key IS NULL) = 1 AND {is_due}
        ORDER BY o.due_at, o.seq LIMIT +?4)
), {lease AND {selected}};

-- part: scan_given
scan(ordering_key) AS MATERIALIZED (
    SELECT iif(form.blob, unhex(k.value), CAST(unhex(k.value) AS TEXT))
    FROM json_each(?6) AS k CROSS JOIN (SELECT false AS blob UNION ALL SELECT true) AS form
)

-- name: read_clock
SELECT CAST(unixepoch('subsec') * 1000000 AS INTEGER);

-- name: complete_claims
UPDATE outbox_messages AS o
SET state = 'forwarded', finished_at = CAST(unixepoch('subsec') * 1000000 AS INTEGER),
    lease_token = NULL, lease_owner = NULL, lease_until = NULL,
    outage_error = NULL, outage_since = NULL, outage_seen_at = NULL
WHERE {claimed}
RETURNING seq;

-- Selects the rows o in the argument of complete_claims whose lease token is still current.
-- part: claimed
{seq o} IN (SELECT s.value FROM json_each(?1) AS g, json_each(g.value, '$.seqs') AS s) AND o.state = 'leased'
  AND (+o.seq, o.lease_token) IN (SELECT s.value, g.value ->> 'lease_token' FROM json_each(?1) AS g, json_each(g.value, '$.seqs') AS s)

-- name: remove_claims
DELETE FROM outbox_messages AS o
WHERE {claimed}
RETURNING seq;

-- It needs no write lock, and ignores ?1 and ?2. A due time that another program has written as text
-- counts as due.
-- name: has_claimable_rows
SELECT EXISTS (SELECT ?1, ?2 FROM outbox_messages AS o WHERE {by_index o} AND o.state = 'pending' AND o.ordering_key IS NULL AND o.due_at <= {now})
    OR EXISTS (SELECT 1 FROM outbox_messages AS o WHERE {by_index o} AND o.state = 'pending' AND o.ordering_key IS NULL AND o.due_at >= '')
    OR (SELECT count(*) >= 32 OR total(free) > 0 FROM (
        SELECT CASE o.state WHEN 'pending' THEN o.due_at <= {now} OR o.due_at >= '' ELSE o.lease_until < {now} END AS free FROM outbox_messages AS o
        WHERE {by_index o} AND o.state IN ('pending', 'leased') AND o.ordering_key IS NOT NULL ORDER BY o.ordering_key, o.seq LIMIT 32));

-- name: release_claims
UPDATE outbox_messages AS o
SET state = 'pending', lease_token = NULL, lease_owner = NULL, lease_until = NULL,
    attempt = o.attempt - coalesce(g.value ->> 'unused', 0),
    due_at = CASE WHEN g.value ->> 'delay' > 0
                  THEN max(o.due_at, CAST(unixepoch('subsec') * 1000000 AS INTEGER) + (g.value ->> 'delay'))
                  ELSE o.due_at END,
    outage_error = iif({in_outage}, g.value ->> 'error', o.outage_error),
    outage_since = iif({in_outage}, coalesce(o.outage_since, {now}), o.outage_since),
    outage_seen_at = iif({in_outage}, {now}, o.outage_seen_at)
{from_leases}
RETURNING seq;

-- part: in_outage
g.value ->> 'error' IS NOT NULL AND o.rejections = 0

-- name: renew_claims
UPDATE outbox_messages AS o
SET lease_until = CAST(unixepoch('subsec') * 1000000 AS INTEGER) + ?2
{from_leases}
RETURNING seq;

-- name: reject_claims
UPDATE outbox_messages AS o
SET rejections = o.rejections + 1, unclassified = o.unclassified + coalesce(g.unclassified, 0),
    last_error = g.error, outage_error = NULL, outage_since = NULL, outage_seen_at = NULL,
    state = CASE WHEN o.rejections + 1 >= g.allowed THEN 'dead' WHEN g.held THEN o.state ELSE 'pending' END,
    finished_at = CASE WHEN o.rejections + 1 >= g.allowed THEN CAST(unixepoch('subsec') * 1000000 AS INTEGER) END,
    lease_token = CASE WHEN g.held AND o.rejections + 1 < g.allowed THEN o.lease_token END,
    lease_owner = CASE WHEN g.held AND o.rejections + 1 < g.allowed THEN o.lease_owner END,
    lease_until = CASE WHEN g.held AND o.rejections + 1 < g.allowed THEN o.lease_until END,
    due_at = CASE WHEN g.delay > 0 AND NOT g.held AND o.rejections + 1 < g.allowed
                  THEN max(o.due_at, CAST(unixepoch('subsec') * 1000000 AS INTEGER) + g.delay)
                  ELSE o.due_at END
FROM (SELECT value ->> 'seq' AS seq, value ->> 'lease_token' AS lease_token, value ->> 'delay' AS delay, value ->> 'error' AS error,
             value ->> 'held' AS held, value ->> 'allowed' AS allowed, value ->> 'unclassified' AS unclassified
      FROM {elements ?1} LIMIT -1) AS g
WHERE {seq o} = g.seq AND o.lease_token = g.lease_token AND o.state = 'leased'
RETURNING seq;

-- name: list_outage_errors
SELECT seq, topic, message_id, outage_error, outage_since, outage_seen_at, {now}
FROM outbox_messages INDEXED BY outbox_messages_outage WHERE outage_error IS NOT NULL ORDER BY seq DESC LIMIT ?1;

-- name: count_backlog
SELECT {count_outbox o.state = 'pending' LIMIT ?1}, {count_outbox o.state = 'leased' LIMIT ?1},
       (SELECT count(*) FROM (SELECT 1 FROM outbox_messages WHERE {selective state = 'dead'} AND finished_at IS NOT NULL LIMIT ?1)),
       CAST({now} - {oldest_outbox} AS INTEGER);

-- Unclaimed, running and dead rows are read from partial indexes. Requests for published rows or for any
-- state read the table in sequence order.
-- name: list_messages
{page SELECT seq FROM (
        SELECT seq FROM fit WHERE ?1 IN ('pending', 'dead') AND {selective state = ?1} AND lease_token IS NULL AND state <> 'forwarded' AND seq > ?2
        ORDER BY seq LIMIT ?8)
    UNION ALL
    SELECT seq FROM fit WHERE ?1 = 'leased' AND {selective state = 'leased'} AND {has_key fit} AND +seq > ?2};

-- The body of list_messages. {1} selects the unclaimed and dead rows, and the running rows with an
-- ordering key.
-- part: page
WITH fit AS NOT MATERIALIZED (
    SELECT o.seq, o.state, o.ordering_key, o.lease_token, o.finished_at FROM outbox_messages AS o
    WHERE {by_index o} AND (?3 = '' OR o.topic = ?3)
      AND (?4 = '' OR o.tenant_id = ?4)
      AND (?5 = '' OR o.ordering_key = ?5)
      AND (?6 = '' OR instr(o.last_error, ?6) > 0)
      AND (?7 = 0 OR coalesce(o.finished_at, o.due_at) <= {now} - ?7)
), found(seq) AS MATERIALIZED (
    {1}
    UNION ALL
    SELECT seq FROM fit WHERE ?1 = 'leased' AND state = 'leased' AND ordering_key IS NULL AND +seq > ?2
    UNION ALL
    SELECT seq FROM (SELECT seq FROM fit WHERE {seq fit} > ?2 AND ?1 IN ('', 'forwarded') AND (?1 = '' OR state IN ('forwarded', 'canceled')) ORDER BY seq LIMIT ?8)
)
SELECT o.seq, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       CASE WHEN ?9 THEN o.payload END, o.metadata, o.content_type, o.source, o.occurred_at, o.due_at,
       o.state, o.attempt, o.rejections, o.lease_owner, o.lease_until, o.last_error, o.finished_at, o.erased_at IS NOT NULL
FROM (SELECT seq FROM found ORDER BY seq LIMIT ?8) AS page CROSS JOIN outbox_messages AS o
WHERE {seq o} = page.seq ORDER BY o.seq

-- name: requeue_dead_rows
UPDATE outbox_messages AS o
SET seq = d.number, state = 'pending', due_at = CAST(unixepoch('subsec') * 1000000 AS INTEGER),
    attempt = 0, rejections = 0, unclassified = 0, finished_at = NULL
FROM (SELECT m.seq AS old, (SELECT max(seq) FROM outbox_messages) + row_number() OVER (ORDER BY m.seq) AS number
      FROM outbox_messages AS m
      WHERE {seq m} IN (SELECT value FROM json_each(?1)) AND m.state = 'dead') AS d
WHERE {seq o} = d.old
RETURNING seq;

-- name: discard_dead_rows
DELETE FROM outbox_messages AS o
WHERE {listed ?1} AND state = 'dead'
RETURNING seq;
