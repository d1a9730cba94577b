-- Outbox statements for PostgreSQL. The library replaces the default table names with the
-- configured ones.
--
-- The stored states are 'pending' (unclaimed: pending, scheduled or retrying), 'leased' (running),
-- 'forwarded' (published), 'canceled' and 'dead'. The seq column is the sequence number, and the
-- lease_token column is the lease token. Times are passed as microseconds since the Unix epoch. A list is
-- passed as one JSON argument, so the statement text never changes and the driver needs no array support.
--
-- Other programs may also write rows, and a single out-of-range timestamp would make a whole
-- statement fail. Statements therefore clamp due times to the years 1 to 9999, cap occurrence times
-- at the year 9999, and return an infinite occurrence time as NULL.

-- Reserves and returns sequence numbers. This keeps the numbers in the caller's order when the
-- library splits a large list of messages across several INSERT statements.
--
-- Arguments: $1 how many numbers to reserve.
-- name: reserve_numbers
SELECT nextval((SELECT pg_get_serial_sequence('outbox_messages', 'seq'))::regclass)
FROM generate_series(1, $1::bigint);

-- Reports whether outbox_messages has nothing that could make an insert depend on the transaction's
-- settings, and whether the role can use its sequence. The migrations create 25 columns and one check
-- constraint, and only constant defaults.
-- name: is_table_unmodified
SELECT c.relkind = 'r' AND NOT c.relrowsecurity AND c.relchecks = 1
   AND (SELECT count(*) FROM pg_catalog.pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped) = 25
   AND NOT EXISTS (SELECT FROM pg_catalog.pg_trigger WHERE tgrelid = c.oid)
   AND NOT EXISTS (SELECT FROM pg_catalog.pg_rewrite WHERE ev_class = c.oid)
   AND NOT EXISTS (SELECT FROM pg_catalog.pg_attrdef WHERE adrelid = c.oid AND adbin::text NOT LIKE '{CONST %')
   AND coalesce({may_use_sequence pg_get_serial_sequence('outbox_messages', 'seq')}, false)
FROM pg_catalog.pg_class AS c
WHERE c.oid = to_regclass('outbox_messages');

-- Returns the sequence number that this session drew last. It runs after reserve_numbers, in the same
-- transaction, to find out whether the transaction has inserted a message since then.
-- name: read_last_number
SELECT currval(pg_get_serial_sequence('outbox_messages', 'seq')::regclass);

-- Reports whether the sequence of outbox_messages is behind the highest sequence number in the
-- table. This happens after the data is moved by logical replication.
-- name: is_sequence_behind
SELECT coalesce(pg_sequence_last_value(pg_get_serial_sequence('outbox_messages', 'seq')::regclass), 0) < max(seq) FROM outbox_messages;

-- Inserts messages into the outbox, skipping each message whose topic and ID, or whose tenant and
-- idempotency key, already exist. Returns one row: a JSON array with [seq, topic, id, due] for each
-- inserted message (NULL if there are none), and the restored lock_timeout.
--
-- Arguments:
--   $1  lock wait timeout, such as '5000ms'
--   $2  JSON array of messages (see wireRow in package outboxstore)
--   $3  the concatenated payloads; a message's fields start and size locate its payload
--
-- Sequence numbers follow the order in which the caller gave the messages (n). Rows are inserted in
-- the order of their IDs and keys (place), so that two transactions with the same messages cannot
-- deadlock.
--
-- If another transaction has inserted the same message, the statement waits on the unique index.
-- lock_timeout limits the wait and is restored afterward, as in insert_inbox_row in inbox_dedup.sql. ON
-- CONFLICT has no target, so it covers both unique indexes and a conflict never aborts the transaction.
--
-- MySQL has append_hex instead, which lacks $3. Each message then has the field payload, in hexadecimal.
-- name: append_binary
WITH {bound}, numbered AS MATERIALIZED (
    SELECT coalesce(g.seq, nextval((SELECT pg_get_serial_sequence('outbox_messages', 'seq'))::regclass)) AS number,
           g.place, g.topic, g.id, g.tenant, g.key, g.ordering, g.start, g.size, g.metadata, g.type, g.source,
           'epoch'::timestamptz + g.occurred * interval '1 microsecond' AS occurred,
           'epoch'::timestamptz + g.due * interval '1 microsecond' AS due
    FROM (SELECT * FROM json_to_recordset($2::text::json) AS r(
              n bigint, place bigint, seq bigint, topic text, id text, tenant text, key text, ordering text,
              start int, size int, metadata text, type text, source text, occurred bigint, due bigint)
          ORDER BY r.n) AS g
), staged AS (
    INSERT INTO outbox_messages (seq, topic, message_id, tenant_id, idempotency_key, ordering_key,
                                 payload, metadata, content_type, source, occurred_at, due_at)
    SELECT g.number, g.topic, g.id, g.tenant, g.key, g.ordering,
           substr($3::bytea, g.start, g.size), g.metadata, g.type, g.source, g.occurred,
           coalesce(g.due, least(g.occurred, now()))
    FROM bound, numbered AS g
    ORDER BY g.place
    ON CONFLICT DO NOTHING
    RETURNING seq, topic, message_id, due_at
)
SELECT fresh.rows, set_config('lock_timeout', (SELECT before FROM bound), true)
FROM (SELECT json_agg(json_build_array(seq, topic, message_id,
                                       (extract(epoch FROM due_at) * 1000000)::bigint))::text AS rows
      FROM staged) AS fresh;

-- Inserts a single message, with the same behavior and result as append_binary. Most handlers send
-- only one message, and this form takes about 25% less server time.
--
-- Arguments:
--   $1   lock wait timeout, such as '5000ms'
--   $2   topic
--   $3   message ID
--   $4   tenant
--   $5   idempotency key or NULL
--   $6   ordering key or NULL
--   $7   metadata
--   $8   content type or NULL
--   $9   source or NULL
--   $10  occurrence time or NULL
--   $11  due time or NULL
--   $12  payload
--
-- MySQL has append_one_hex instead. Its $7 is the payload in hexadecimal, and its $8 to $12
-- are $7 to $11 of this statement.
-- name: append_one_binary
WITH {bound}, staged AS (
    INSERT INTO outbox_messages (topic, message_id, tenant_id, idempotency_key, ordering_key,
                                 payload, metadata, content_type, source, occurred_at, due_at)
    SELECT $2::text, $3::text, $4::text, $5::text, $6::text, $12::bytea, $7::text, $8::text, $9::text,
           'epoch'::timestamptz + $10::bigint * interval '1 microsecond',
           coalesce('epoch'::timestamptz + $11::bigint * interval '1 microsecond',
                    least('epoch'::timestamptz + $10::bigint * interval '1 microsecond', now()))
    FROM bound
    ON CONFLICT DO NOTHING
    RETURNING seq, topic, message_id, due_at
)
SELECT (SELECT json_build_array(json_build_array(seq, topic, message_id,
                                                 (extract(epoch FROM due_at) * 1000000)::bigint))::text FROM staged),
       set_config('lock_timeout', before, true)
FROM bound;

-- For each message that append_binary skipped as a duplicate, returns the existing outbox
-- row. A match by tenant and idempotency key takes precedence over a match by topic and message ID.
--
-- Columns: n (from the argument), sequence number, topic, message ID, tenant, idempotency key,
-- ordering key, payload, metadata, content type, source, occurrence time, due time, canceled and
-- erased.
--
-- Arguments: $1 JSON array of {n, topic, id, tenant, key}, where n is the message's position.
--
-- This is a separate statement because the snapshot of the insert does not show a row that was
-- committed while the insert waited.
-- name: find_duplicates
SELECT g.n, o.seq, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       o.payload, o.metadata, o.content_type, o.source,
       (extract(epoch FROM CASE WHEN isfinite(o.occurred_at) THEN least(o.occurred_at, '9999-12-31') END) * 1000000)::bigint, (extract(epoch FROM least(greatest(o.due_at, '0001-01-01'), '9999-12-31')) * 1000000)::bigint,
       o.state = 'canceled', o.erased_at IS NOT NULL
FROM json_to_recordset($1::text::json) AS g(n bigint, topic text, id text, tenant text, key text)
CROSS JOIN LATERAL (
    SELECT * FROM (
        (SELECT 2 AS rank, m.* FROM outbox_messages AS m, {by_index}
         WHERE m.topic = g.topic AND m.message_id BETWEEN g.id AND g.id ORDER BY m.message_id LIMIT 1)
        UNION ALL
        (SELECT 1 AS rank, m.* FROM outbox_messages AS m, {by_index}
         WHERE m.tenant_id = g.tenant AND m.idempotency_key BETWEEN g.key AND g.key ORDER BY m.idempotency_key LIMIT 1)
    ) AS either
    ORDER BY rank LIMIT 1
) AS o;

-- Sets the planner options for the claim that follows in the same transaction.
-- name: use_indexes_to_claim
SELECT {use_indexes};

-- Leases due rows, preferring the oldest, and returns them in no particular order. Rows are added
-- until their payloads and metadata reach the byte limit, so the last row may exceed that limit.
--
-- The first column is the ordering key at which the key scan stopped early, or NULL if the scan
-- reached the last key. If nothing was leased, the result is one row in which all other columns are
-- NULL. The other columns are sequence number, topic, message ID, tenant, idempotency key, ordering
-- key, payload, metadata, content type, source, occurrence time, due time, number of claims, number
-- of rejections, lease expiry, number of unclassified rejections, and the lowest sequence number among
-- the scanned heads.
--
-- Arguments:
--   $1   lease owner
--   $2   lease token
--   $3   lease duration in microseconds
--   $4   maximum number of rows
--   $5   maximum number of rows per ordering key
--   $6   ordering key after which the key scan starts, or '' to start at the first key
--   $7   maximum number of ordering keys to scan
--   $8   earliest due time of rows without an ordering key, or -2^56 for no limit
--   $9   whether to reclaim expired leases on rows without an ordering key
--   $10  byte limit
--   $11  the mark: a sequence number below which the key scan ignores rows, or a negative number for none
--
-- Rows with the same ordering key are leased in sequence order, starting at the key's oldest
-- unfinished row (its head). The claim stops at the first row of the key that it cannot lease. The
-- SQL calls such a run of rows a lane. The scan skips from key to key in the index, so its cost
-- does not depend on how many rows are queued behind a head.
--
-- No lock on the ordering key is needed. Only a published row can become unfinished under the same
-- sequence number, so a claim with an outdated snapshot can overtake a republished row, but not a
-- requeued row. The rows of each key are checked twice, first in the snapshot and again after
-- they are locked. If another transaction has locked a row, that row and the later rows of its key
-- are not leased.
--
-- Sizes are measured with octet_length, which does not need to fetch large (TOASTed) values. Due
-- and lease times are converted with date_part, which is faster than extract and exact to the
-- microsecond from 1834 to 2106.
--
-- The index applies the mark, so the scan does not fetch the finished rows that an old snapshot
-- retains. The library derives the next mark from the last column. Heads that are not due count too,
-- because the scan would otherwise read the index entry of every row that is queued behind them.
--
-- A row that committed late can be below the mark, so the scan may miss the head of a key. The lane
-- still starts at the head; see the lease part.
--
-- MySQL and SQLite have claim_bounded instead, which has neither $11 nor the last column.
-- name: claim_marked
WITH RECURSIVE keys AS (
    SELECT first.*, 1 AS passed, 0 AS found_before
    FROM ({next_key o.ordering_key >= $6::text AND (o.ordering_key > $6::text OR $6::text = '')}) AS first
    UNION ALL
    SELECT next.*, k.passed + 1, k.found_before + k.free::int
    FROM keys AS k CROSS JOIN LATERAL ({next_key o.ordering_key > k.ordering_key}) AS next
    WHERE k.passed < $7::int AND k.found_before + k.free::int < $4::int
), scan AS (
    SELECT seq, free, $11::bigint >= 0 AS marked FROM keys
), {lease}
SELECT stop.ordering_key, claimed.*, (SELECT min(seq) FROM keys)
FROM (SELECT max(ordering_key) AS ordering_key FROM keys
      WHERE passed >= $7::int OR found_before + free::int >= $4::int) AS stop
LEFT JOIN claimed ON true;

-- Like claim_marked, for a queue that has no unfinished row with an ordering key. It is cheaper
-- to plan and to start. If the queue has such a row, it leases nothing and its first column is '+'.
-- It ignores $5 to $7.
-- name: claim_keyless
WITH keyed AS MATERIALIZED (
    SELECT '+' AS found, $5::int, $6::text, $7::int FROM ({next_key true}) AS first
), due AS MATERIALIZED ({due}), {expired}, oldest AS (
    SELECT * FROM due UNION ALL SELECT * FROM expired ORDER BY since, seq LIMIT $4::int
), {claimed ANY (ARRAY(
    SELECT seq FROM (SELECT seq, sum(bytes) OVER (ORDER BY since, seq ROWS UNBOUNDED PRECEDING) - bytes AS bytes_before FROM oldest) AS sized
    WHERE bytes_before < $10::bigint AND NOT EXISTS (SELECT FROM keyed)))}
SELECT (SELECT found FROM keyed), claimed.*, NULL::bigint FROM (SELECT) AS always LEFT JOIN claimed ON true;

-- A cheaper claim_marked for the case that at most one row is free. If it cannot tell the result of
-- claim_marked, it leases nothing and its first column is '+'. That happens if several rows are free, if
-- the free row is locked or blocked, or if it has stopped reading at 32 rows. It ignores expired leases
-- without an ordering key.
--
-- Arguments: $1 to $3 as in claim_marked; $4 and $5 are $8 and $11 of that statement.
-- name: claim_marked_one
WITH found AS MATERIALIZED (
    SELECT min(seq) FILTER (WHERE free) AS seq, count(*) FILTER (WHERE free) > 1 OR count(*) >= 32 AS more, min(seq) AS oldest
    FROM ((SELECT o.seq, true AS free FROM outbox_messages AS o {due_from $4} LIMIT 2)
          UNION ALL (SELECT o.seq, {free} FROM outbox_messages AS o {keyed_from $5} LIMIT 32)) AS unfinished
), {claimed (
    SELECT o.seq FROM outbox_messages AS o
    WHERE o.seq = (SELECT seq FROM found WHERE NOT more) AND {free} AND coalesce(o.seq = (
        SELECT h.seq FROM outbox_messages AS h
        WHERE h.state IN ('pending', 'leased') AND h.ordering_key BETWEEN o.ordering_key AND o.ordering_key
        ORDER BY h.ordering_key, h.seq LIMIT 1), o.ordering_key IS NULL)
    FOR UPDATE SKIP LOCKED)}
SELECT CASE WHEN more OR found.seq IS DISTINCT FROM claimed.seq THEN '+' END, claimed.*, oldest FROM found LEFT JOIN claimed ON true;

-- Reports whether a claim may find rows, apart from expired leases without an ordering key. A wrong
-- true costs only a needless claim. The statement runs outside a transaction. If the default isolation level is
-- Serializable, it reads nothing, because its predicate locks would abort the application's transactions.
--
-- Arguments: $1 and $2 are $8 and $11 of claim_marked.
-- name: has_claimable_rows
SELECT CASE WHEN current_setting('transaction_isolation') = 'serializable' THEN true ELSE (
    SELECT count(*) >= 32 OR bool_or(free) IS TRUE
    FROM ((SELECT true AS free FROM outbox_messages AS o, {by_index} {due_from $1} LIMIT 1)
          UNION ALL (SELECT {free} FROM outbox_messages AS o, {by_index} {keyed_from $2} LIMIT 32)) AS unfinished) END;

-- Whether the row o is due, or its lease has expired.
-- part: free
(CASE o.state WHEN 'pending' THEN o.due_at <= now() WHEN 'leased' THEN o.lease_until < now() ELSE false END)

-- Selects the due rows without an ordering key, from the time in the argument {1}. A subquery hides the
-- argument from the planner, which therefore keeps one plan instead of planning each execution.
-- part: due_from
WHERE o.state = 'pending' AND o.ordering_key IS NULL AND o.due_at <= now() AND o.due_at >= (SELECT {earliest {1}}) ORDER BY o.due_at, o.seq

-- Selects the unfinished rows with an ordering key, from the mark in the argument {1}.
-- part: keyed_from
WHERE o.state IN ('pending', 'leased') AND o.ordering_key IS NOT NULL AND o.seq >= (SELECT {1}::bigint) ORDER BY o.ordering_key, o.seq

-- The earliest due time in the argument {1}.
-- part: earliest
CASE WHEN {1}::bigint > -72057594037927936 THEN 'epoch'::timestamptz + {1}::bigint * interval '1 microsecond' ELSE '-infinity' END

-- Like claim_marked, but ignores $6. It examines the ordering keys of the $7 rows that became due
-- last, and those of expired leases if $9 is true, so keys that are not due cost nothing. The first
-- column is '+' if more rows may be due, and NULL otherwise. The last column is NULL.
--
-- The most recent rows are used because the oldest may all be blocked by one message. Heads are locked
-- before the limit applies, or locked heads would starve all other keys.
-- name: claim_due_keys
WITH recent AS MATERIALIZED (
    SELECT o.ordering_key FROM outbox_messages AS o
    WHERE o.state = 'pending' AND {open_keyed o} AND {free_at o} <= now() ORDER BY {free_at o} DESC LIMIT $7::int
), lapsed AS MATERIALIZED (
    SELECT o.ordering_key FROM outbox_messages AS o
    WHERE $9::boolean AND o.state = 'leased' AND {open_keyed o} AND {free_at o} < now() ORDER BY {free_at o} LIMIT $7::int
), scan AS MATERIALIZED (
    SELECT o.seq, true AS free, true AS marked FROM outbox_messages AS o
    WHERE o.seq = ANY (ARRAY(
        SELECT head.seq FROM (SELECT * FROM recent UNION SELECT * FROM lapsed) AS k
        CROSS JOIN LATERAL ({next_key o.ordering_key >= k.ordering_key AND o.ordering_key <= k.ordering_key}) AS head
        WHERE head.free AND $6::text IS NOT NULL))
      AND {free}
    ORDER BY o.seq LIMIT $4::int FOR UPDATE SKIP LOCKED
), {lease}
SELECT CASE WHEN greatest((SELECT count(*) FROM recent), (SELECT count(*) FROM lapsed)) >= $7::int THEN '+' END, claimed.*, NULL::bigint
FROM (SELECT) AS always LEFT JOIN claimed ON true;

-- The first unfinished row, at or above the mark, of the first ordering key that meets the
-- condition {1}.
-- part: next_key
SELECT o.ordering_key, o.seq, (CASE o.state WHEN 'pending' THEN o.due_at <= now() ELSE o.lease_until < now() END) AS free
FROM outbox_messages AS o
WHERE o.state IN ('pending', 'leased') AND o.ordering_key IS NOT NULL AND o.seq >= $11::bigint AND {1}
ORDER BY o.ordering_key, o.seq LIMIT 1

-- The common table expressions that the claim statements share. They lease rows of the
-- keys in scan and rows without a key. {1} is an optional extra condition on the row o.
--
-- If the scan used a mark, a lane is read from the key's first index entry, so that no row below the
-- mark is overtaken. Comparing the key with >= and <= keeps the planner on the ordering key index.
-- part: lease
{lanes {1}}, due AS MATERIALIZED (
    {due {1}}
), {pick {1}}

-- Locks the due rows without an ordering key.
-- part: due
SELECT o.seq, o.due_at AS since, octet_length(o.payload) + octet_length(o.metadata) AS bytes FROM outbox_messages AS o
    WHERE o.state = 'pending' AND o.ordering_key IS NULL AND o.due_at <= now() {1}
      AND o.due_at >= {earliest $8}
    ORDER BY o.due_at, o.seq LIMIT $4::int FOR UPDATE SKIP LOCKED

-- part: lanes
heads AS MATERIALIZED (
    SELECT o.seq, o.ordering_key FROM outbox_messages AS o
    WHERE o.seq = ANY (ARRAY(SELECT seq FROM scan WHERE free))
      AND {free}
    FOR UPDATE SKIP LOCKED
), lanes AS MATERIALIZED (
    SELECT lane.seq, lane.since, lane.bytes, lane.rank, head.ordering_key
    FROM heads AS head CROSS JOIN LATERAL (
        SELECT r.seq, r.bytes, max(r.due_at) OVER upto AS since, row_number() OVER upto AS rank, bool_and(r.free) OVER upto AS free
        FROM (SELECT o.ordering_key, o.seq, o.due_at, octet_length(o.payload) + octet_length(o.metadata) AS bytes,
                     (CASE o.state WHEN 'pending' THEN o.due_at <= now() ELSE o.lease_until < now() END {1}) AS free
              FROM outbox_messages AS o
              WHERE o.ordering_key >= head.ordering_key AND o.ordering_key <= head.ordering_key
                AND o.seq >= CASE WHEN (SELECT bool_or(marked) FROM scan) THEN -9223372036854775808 ELSE head.seq END
                AND o.state IN ('pending', 'leased')
              ORDER BY o.ordering_key, o.seq LIMIT $5::int) AS r
        WINDOW upto AS (ORDER BY r.ordering_key, r.seq)
    ) AS lane
    WHERE lane.free
)

-- Locks the rows without an ordering key whose lease has expired.
-- part: expired
expired AS MATERIALIZED (
    SELECT o.seq, o.due_at AS since, octet_length(o.payload) + octet_length(o.metadata) AS bytes FROM outbox_messages AS o
    WHERE $9::boolean AND o.state = 'leased' AND o.ordering_key IS NULL AND o.lease_until < now() {1}
    ORDER BY o.lease_until, o.seq LIMIT $4::int FOR UPDATE SKIP LOCKED
)

-- Leases the oldest of the rows in lanes and due, and of those whose lease has expired.
-- part: pick
{expired {1}}, oldest AS (
    SELECT seq, since, bytes, 1 AS rank, NULL AS ordering_key FROM due
    UNION ALL SELECT seq, since, bytes, 1, NULL FROM expired
    UNION ALL SELECT seq, since, bytes, rank, ordering_key FROM lanes
    ORDER BY since, seq LIMIT $4::int
), picked AS MATERIALIZED (
    SELECT seq, rank, ordering_key
    FROM (SELECT *, sum(bytes) OVER (ORDER BY since, seq ROWS UNBOUNDED PRECEDING) - bytes AS bytes_before FROM oldest) AS sized
    WHERE bytes_before < $10::bigint
), held AS MATERIALIZED (
    SELECT o.seq FROM outbox_messages AS o
    WHERE o.seq = ANY (ARRAY(SELECT seq FROM picked WHERE ordering_key IS NOT NULL))
      AND {free}
    FOR UPDATE SKIP LOCKED
), whole AS (
    SELECT p.seq, p.rank, row_number() OVER (PARTITION BY p.ordering_key ORDER BY p.seq) AS place
    FROM picked AS p JOIN held USING (seq)
), {claimed ANY (ARRAY(SELECT seq FROM picked WHERE ordering_key IS NULL UNION ALL SELECT seq FROM whole WHERE rank = place))}

-- Leases the rows whose sequence number equals {1}.
-- part: claimed
claimed AS (
    UPDATE outbox_messages AS o
    SET state = 'leased', attempt = o.attempt + 1, lease_owner = $1::text, lease_token = $2::text,
        lease_until = clock_timestamp() + $3::bigint * interval '1 microsecond'
    WHERE o.seq = {1}
    RETURNING o.seq, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
              o.payload, o.metadata, o.content_type, o.source,
              (extract(epoch FROM CASE WHEN isfinite(o.occurred_at) THEN least(o.occurred_at, '9999-12-31') END) * 1000000)::bigint AS occurred,
              (date_part('epoch', least(greatest(o.due_at, '0001-01-01'), '9999-12-31')) * 1000000)::bigint AS due,
              o.attempt, o.rejections, (date_part('epoch', o.lease_until) * 1000000)::bigint AS until, o.unclassified
)

-- The patterns of the topic filter in the argument {1}.
-- part: patterns
patterns AS MATERIALIZED (
    SELECT * FROM json_to_recordset({1}::text::json -> 'patterns') AS p(name text, prefix boolean, selects boolean)
)

-- Whether the topic of the row o matches a pattern that meets the condition {1}.
-- part: matches
(o.topic = ANY (ARRAY(SELECT name FROM patterns WHERE {1} AND NOT prefix))
 OR o.topic ^@ ANY (ARRAY(SELECT name FROM patterns WHERE {1} AND prefix)))

-- Whether the topic filter selects the row o. IS TRUE keeps the planner from using the index on
-- topic, which also contains the published rows.
-- part: selected
(({matches selects} AND NOT {matches NOT selects}) IS TRUE)

-- Whether the row o is in the index outbox_messages_topic.
-- part: unclaimed
o.finished_at IS NULL AND o.lease_token IS NULL

-- The selected topics that have an unclaimed row.
-- part: topics
topics AS MATERIALIZED (SELECT topic FROM {topics_by num_nulls(ordering_key) FROM outbox_messages AS o WHERE {unclaimed}} AS o WHERE {selected})

-- Returns the ordering keys whose oldest unfinished row is selected by a topic filter and can be
-- leased, in sorted order. It may read every unfinished row that has an ordering key.
--
-- Arguments:
--   $1  topic filter as JSON (see encodeFilter in package outboxstore)
--   $2  ordering key after which the search starts, or '' to start at the first key
--   $3  maximum number of keys to return
--   $4  the mark; see claim_marked
--
-- It reads only the selected topics, unless they have $3 due rows with an ordering key. A returned key
-- can be blocked, which claim_topics detects. The second column is the lowest sequence number among the
-- unfinished rows that were examined. A result row with a NULL key carries only that column.
--
-- MySQL and SQLite have list_claimable_keys instead, which has neither $4 nor the second column.
-- name: list_claimable_keys_marked
WITH {patterns $1}, {topics}, few AS MATERIALIZED (
    SELECT d.* FROM topics AS t CROSS JOIN LATERAL (
        SELECT o.ordering_key FROM outbox_messages AS o
        WHERE o.topic = t.topic AND num_nulls(o.ordering_key) = 0 AND {unclaimed} AND o.due_at <= now() AND o.seq >= $4::bigint
        ORDER BY o.due_at, o.seq LIMIT $3::int) AS d
    UNION ALL
    (SELECT o.ordering_key FROM outbox_messages AS o
     WHERE $4::bigint < 0 AND o.state = 'leased' AND {open_keyed o} AND {free_at o} < now() AND {selected} ORDER BY {free_at o} LIMIT $3::int)
    LIMIT $3::int
)
SELECT key, (SELECT min(seq) FROM (
            SELECT first.seq FROM topics AS t CROSS JOIN LATERAL (
                SELECT o.seq FROM outbox_messages AS o WHERE o.topic = t.topic AND {listed_after 'pending', $4::bigint} AND o.state <= 'pending'
                ORDER BY o.state, o.seq LIMIT 1) AS first) AS firsts WHERE $4::bigint < 0)
FROM (SELECT ordering_key FROM few WHERE ordering_key > $2::text OR $2::text = '' UNION SELECT NULL) AS keys(key)
WHERE (SELECT count(*) FROM few) < $3::int
UNION ALL
SELECT * FROM ({all_keys}) AS many WHERE (SELECT count(*) FROM few) >= $3::int;

-- part: all_keys
SELECT CASE WHEN claimable THEN ordering_key END, oldest FROM (
    SELECT o.ordering_key, lead(false, 1, true) OVER upto AS last, min(o.seq) OVER upto AS oldest,
           {selected} AND (CASE o.state WHEN 'pending' THEN o.due_at <= now() ELSE o.lease_until < now() END) AS claimable
    FROM (SELECT DISTINCT ON (ordering_key) ordering_key, seq, topic, state, due_at, lease_until FROM outbox_messages
          WHERE state IN ('pending', 'leased') AND ordering_key IS NOT NULL AND ordering_key >= $2::text
            AND (ordering_key > $2::text OR $2::text = '') AND seq >= $4::bigint
          ORDER BY ordering_key, seq) AS o
    WINDOW upto AS (ORDER BY o.ordering_key ROWS UNBOUNDED PRECEDING)
) AS heads
WHERE claimable OR last
ORDER BY heads.ordering_key LIMIT $3::int

-- Like claim_marked, but leases only the rows that a topic filter selects. An excluded row blocks
-- the later rows of its ordering key. The statement examines the given ordering keys instead of
-- scanning for keys. The library ignores the first column of the result. The last column of
-- claim_marked is omitted.
--
-- The arguments are those of claim_marked, except for these:
--   $6   JSON array of distinct ordering keys, each in hexadecimal
--   $7   a number greater than the length of that array
--   $11  topic filter as JSON (see encodeFilter in package outboxstore)
--
-- A claim that searches all due times reads each selected topic separately, so that it passes no
-- excluded rows. It counts each topic's share of the oldest rows first, and locks only that many. If
-- locked rows leave a gap, the search across all topics fills it.
-- name: claim_topics
WITH {patterns $11}, {given_keys}, {topics}, shares AS MATERIALIZED (
    SELECT topic, count(*) AS n FROM (
        SELECT t.topic FROM topics AS t CROSS JOIN LATERAL ({due_in_topic} LIMIT $4::int) AS d
        WHERE $9::boolean ORDER BY d.since, d.seq LIMIT $4::int) AS oldest
    GROUP BY topic
), locked AS MATERIALIZED (
    SELECT d.* FROM shares AS t CROSS JOIN LATERAL ({due_in_topic} LIMIT t.n FOR UPDATE SKIP LOCKED) AS d
), due AS MATERIALIZED (
    SELECT * FROM locked
    UNION
    SELECT * FROM ({due AND (NOT $9::boolean OR (SELECT sum(n) = $4::int AND sum(n) > (SELECT count(*) FROM locked) FROM shares)) AND {selected}}) AS recent
), {lanes AND {selected}}, {pick AND {selected}}
SELECT NULL::text, claimed.* FROM claimed;

-- part: due_in_topic
SELECT o.seq, o.due_at AS since, octet_length(o.payload) + octet_length(o.metadata) AS bytes FROM outbox_messages AS o
    WHERE o.topic = t.topic AND num_nulls(o.ordering_key) = 1 AND {unclaimed} AND o.due_at <= now() ORDER BY o.due_at, o.seq

-- part: given_keys
scan AS MATERIALIZED (
    SELECT o.seq, true AS free, false AS marked
    FROM (SELECT convert_from(decode(k, 'hex'), pg_client_encoding()) AS key FROM json_array_elements_text($6::text::json) AS k LIMIT $7::int) AS given
    CROSS JOIN LATERAL (
        SELECT h.seq, h.topic, h.state, h.due_at, h.lease_until FROM outbox_messages AS h
        WHERE h.state IN ('pending', 'leased') AND h.ordering_key = given.key
        ORDER BY h.seq LIMIT 1
    ) AS o
    WHERE {selected} AND (CASE o.state WHEN 'pending' THEN o.due_at <= now() ELSE o.lease_until < now() END)
    ORDER BY o.due_at, o.seq LIMIT $4::int
)

-- Returns the current time.
-- name: read_clock
SELECT (extract(epoch FROM now()) * 1000000)::bigint;

-- Marks leased rows as published. Only rows whose lease token is still current are affected, and
-- their sequence numbers are returned.
--
-- Arguments:
--   $1  JSON array of {lease_token, seqs}: each lease token with the sequence numbers of its rows
--
-- Grouping the rows by lease token makes the argument faster to parse. With a single token, the
-- check of each (seq, lease_token) pair is skipped.
--
-- The condition seq = ANY (ARRAY(…)) makes the planner use the primary key, here and in the
-- statements below. For a join with a JSON list, the planner expects 100 rows and would scan even a
-- table of 20,000 rows sequentially.
-- name: complete_claims
WITH g AS MATERIALIZED (
    SELECT l.lease_token, translate(l.seqs, '[]', '{}')::bigint[] AS seqs
    FROM json_to_recordset($1::text::json) AS l(lease_token text, seqs text)
)
{complete}
WHERE seq = ANY (ARRAY(SELECT unnest(seqs) FROM g)) AND state = 'leased' AND lease_token = ANY (ARRAY(SELECT lease_token FROM g))
  AND ((SELECT count(*) FROM g) = 1 OR (seq, lease_token) IN (SELECT unnest(seqs), lease_token FROM g))
RETURNING seq;

-- Deletes leased rows whose messages have been published. The library runs it instead of
-- complete_claims if it is configured not to keep published rows. Only rows whose lease token is
-- still current are affected, and their sequence numbers are returned.
--
-- Arguments:
--   $1  JSON array of {lease_token, seqs}: each lease token with the sequence numbers of its rows
-- name: remove_claims
WITH g AS MATERIALIZED (
    SELECT l.lease_token, translate(l.seqs, '[]', '{}')::bigint[] AS seqs
    FROM json_to_recordset($1::text::json) AS l(lease_token text, seqs text)
)
DELETE FROM outbox_messages
WHERE seq = ANY (ARRAY(SELECT unnest(seqs) FROM g)) AND state = 'leased' AND lease_token = ANY (ARRAY(SELECT lease_token FROM g))
  AND ((SELECT count(*) FROM g) = 1 OR (seq, lease_token) IN (SELECT unnest(seqs), lease_token FROM g))
RETURNING seq;

-- This statement and the next three do the work of complete_claims and remove_claims for a few rows,
-- without a transaction or planner settings. Each changes rows only at the table sizes at which its plan
-- is cheap. The library repeats the work for any other row; see completion in package outboxstore.
--
-- Arguments: $1 JSON array of {seq, lease_token}.
-- name: complete_small
{complete} FROM {few_leases {small}};

-- Like complete_small, for a large table.
-- name: complete_large
{complete} FROM {few_leases {large}};

-- Like complete_small, but deletes the rows.
-- name: remove_small
DELETE FROM outbox_messages AS o USING {few_leases {small}};

-- Like remove_small, for a large table.
-- name: remove_large
DELETE FROM outbox_messages AS o USING {few_leases {large}};

-- part: complete
UPDATE outbox_messages AS o
SET state = 'forwarded', finished_at = now(), lease_token = NULL, lease_owner = NULL, lease_until = NULL,
    outage_error = NULL, outage_since = NULL, outage_seen_at = NULL

-- Whether the table is so small that any plan is cheap. A partitioned table has the size 0.
-- part: small
pg_relation_size('outbox_messages') BETWEEN 1 AND 10 * 8192

-- Whether a scan costs more than twice as much as fetching a row by its ctid, with any statistics.
-- part: large
pg_relation_size('outbox_messages') * current_setting('seq_page_cost')::float8 > 2 * current_setting('block_size')::int * current_setting('random_page_cost')::float8

-- Selects the rows in $1, if the condition {1} holds. num_nulls makes the planner expect
-- one row. At a stricter default isolation level, the statement could cause serialization failures.
-- part: few_leases
json_to_recordset($1::text::json) AS l(seq bigint, lease_token text), LATERAL (
    SELECT h.ctid AS place FROM outbox_messages AS h, {by_index} WHERE h.seq BETWEEN l.seq AND l.seq ORDER BY h.seq LIMIT 1) AS found
WHERE (SELECT {1} AND current_setting('transaction_isolation') = 'read committed')
  AND num_nulls(l.seq) = 0 AND o.ctid = found.place AND (o.seq = l.seq AND o.lease_token = l.lease_token AND o.state = 'leased') IS TRUE
RETURNING o.seq

-- Ends leases, so that the rows can be claimed again. A positive "delay" moves a row's due time to
-- at least that many microseconds from now. Otherwise the due time is unchanged. Only rows whose
-- lease token is still current are affected, and their sequence numbers are returned.
--
-- Arguments: $1 JSON array of {seq, lease_token, delay, unused, error}.
-- "unused" is subtracted from the number of claims. It is 1 if the row was not passed to a
-- publisher and its claim must not count, and absent otherwise. "error" is present if the publish has
-- failed without a rejection. It becomes the outage error of a row that has no rejections.
-- name: release_claims
WITH g AS MATERIALIZED (
    SELECT * FROM json_to_recordset($1::text::json) AS l(seq bigint, lease_token text, delay bigint, unused int, error text)
)
UPDATE outbox_messages AS o
SET state = 'pending', lease_token = NULL, lease_owner = NULL, lease_until = NULL, attempt = o.attempt - coalesce(g.unused, 0),
    due_at = CASE WHEN g.delay > 0 THEN greatest(o.due_at, now() + g.delay * interval '1 microsecond') ELSE o.due_at END,
    outage_error = CASE WHEN {in_outage} THEN g.error ELSE o.outage_error END,
    outage_since = CASE WHEN {in_outage} THEN coalesce(o.outage_since, now()) ELSE o.outage_since END,
    outage_seen_at = CASE WHEN {in_outage} THEN now() ELSE o.outage_seen_at END
FROM g
WHERE o.seq = ANY (ARRAY(SELECT seq FROM g)) AND o.seq = g.seq AND o.lease_token = g.lease_token AND o.state = 'leased'
RETURNING o.seq;

-- part: in_outage
g.error IS NOT NULL AND o.rejections = 0

-- Sets leases to expire the given duration from now. Only rows whose lease token is still current
-- are affected, and their sequence numbers are returned.
--
-- Arguments:
--   $1  JSON array of {seq, lease_token}
--   $2  lease duration in microseconds
-- name: renew_claims
WITH g AS MATERIALIZED (
    SELECT * FROM json_to_recordset($1::text::json) AS l(seq bigint, lease_token text)
)
UPDATE outbox_messages AS o
SET lease_until = clock_timestamp() + $2::bigint * interval '1 microsecond'
FROM g
WHERE o.seq = ANY (ARRAY(SELECT seq FROM g)) AND o.seq = g.seq AND o.lease_token = g.lease_token AND o.state = 'leased'
RETURNING o.seq;

-- Records a failed publish of each given row and increments its rejection count. Only rows whose
-- lease token is still current are affected, and their sequence numbers are returned. The first
-- case that matches applies:
--   - If the count reaches "allowed", the row becomes dead.
--   - If "held" is true, the row stays leased and is retried when the lease expires. The forwarder
--     sets "held" after a publisher panic.
--   - Otherwise the lease ends, and the row is retried after "delay" microseconds.
--
-- Arguments: $1 JSON array of {seq, lease_token, delay, error, held, allowed, unclassified}.
-- "unclassified" is 1 if the publisher did not say that the message was at fault, and absent otherwise.
-- name: reject_claims
WITH l AS MATERIALIZED (
    SELECT * FROM json_to_recordset($1::text::json) AS r(
        seq bigint, lease_token text, delay bigint, error text, held boolean, allowed bigint, unclassified int)
), g AS MATERIALIZED (
    SELECT m.seq, l.lease_token, l.delay, l.error, l.held, l.unclassified, m.rejections + 1 >= l.allowed AS dies
    FROM l JOIN outbox_messages AS m ON m.seq = l.seq
    WHERE m.seq = ANY (ARRAY(SELECT seq FROM l))
)
UPDATE outbox_messages AS o
SET rejections = o.rejections + 1, unclassified = o.unclassified + coalesce(g.unclassified, 0),
    last_error = g.error, outage_error = NULL, outage_since = NULL, outage_seen_at = NULL,
    state = CASE WHEN g.dies THEN 'dead' WHEN g.held THEN o.state ELSE 'pending' END,
    finished_at = CASE WHEN g.dies THEN now() END,
    lease_token = CASE WHEN g.held AND NOT g.dies THEN o.lease_token END,
    lease_owner = CASE WHEN g.held AND NOT g.dies THEN o.lease_owner END,
    lease_until = CASE WHEN g.held AND NOT g.dies THEN o.lease_until END,
    due_at = CASE WHEN g.delay > 0 AND NOT g.dies AND NOT g.held
                  THEN greatest(o.due_at, now() + g.delay * interval '1 microsecond') ELSE o.due_at END
FROM g
WHERE o.seq = ANY (ARRAY(SELECT seq FROM g)) AND o.seq = g.seq AND o.lease_token = g.lease_token AND o.state = 'leased'
RETURNING o.seq;

-- Returns up to $1 rows that have an outage error, newest first.
--
-- Columns: sequence number, topic, message ID, error, first failure time, last failure time and current
-- time.
-- name: list_outage_errors
SELECT seq, topic, message_id, outage_error, (extract(epoch FROM outage_since) * 1000000)::bigint,
       (extract(epoch FROM outage_seen_at) * 1000000)::bigint, (extract(epoch FROM statement_timestamp()) * 1000000)::bigint
FROM outbox_messages WHERE outage_error IS NOT NULL ORDER BY seq DESC LIMIT $1::int;

-- Returns the numbers of unclaimed, running and dead rows, and how long the oldest unclaimed row
-- has been due, in microseconds. The last value is 0 or NULL if no row is due.
--
-- Arguments: $1 row limit of each subquery, so large counts are lower bounds.
-- name: count_backlog
{stats SELECT due_at FROM outbox_messages AS o WHERE state = 'pending' AND {open_keyed o} ORDER BY {free_at o} LIMIT 1};

-- The body of count_backlog. {1} selects the earliest due time of the rows with an ordering key.
-- part: stats
WITH free AS MATERIALIZED (
    SELECT due_at FROM outbox_messages
    WHERE state = 'pending' AND ordering_key IS NULL ORDER BY due_at, seq LIMIT $1::int
), keyed AS MATERIALIZED (
    SELECT state, due_at FROM outbox_messages
    WHERE state IN ('pending', 'leased') AND ordering_key IS NOT NULL ORDER BY ordering_key, seq LIMIT $1::int
)
SELECT (SELECT count(*) FROM free) + (SELECT count(*) FROM keyed WHERE state = 'pending'),
       (SELECT count(*) FROM (SELECT FROM outbox_messages WHERE state = 'leased' AND ordering_key IS NULL ORDER BY lease_until, seq LIMIT $1::int) AS l)
           + (SELECT count(*) FROM keyed WHERE state = 'leased'),
       (SELECT count(*) FROM (SELECT FROM outbox_messages WHERE state = 'dead' AND finished_at IS NOT NULL ORDER BY finished_at, seq LIMIT $1::int) AS d),
       (extract(epoch FROM now() - greatest(least((SELECT min(due_at) FROM free), ({1}), now()), '0001-01-01')) * 1000000)::bigint

-- Returns one page of outbox rows in sequence order.
--
-- Columns: sequence number, topic, message ID, tenant, idempotency key, ordering key, payload,
-- metadata, content type, source, occurrence time, due time, state, number of claims, number of
-- rejections, lease owner, lease expiry, last error, finish time and erased.
--
-- Arguments:
--   $1  stored state, or '' for any; 'forwarded' includes the canceled rows
--   $2  sequence number after which the page starts
--   $3  topic, or '' for any
--   $4  tenant, or '' for any
--   $5  ordering key, or '' for any
--   $6  substring of the last error, or '' for any
--   $7  minimum time since the row finished or became due, in microseconds, or 0 for any
--   $8  maximum number of rows to return
--   $9  whether to return payloads
--
-- Only the UNION branches for the requested state run. Requests for published rows or for any state
-- read the table in sequence order, unless the topic has few rows.
-- name: list_messages
WITH {fit}, open AS (
    SELECT d.seq FROM (SELECT $3::text AS topic WHERE $3::text <> ''
                       UNION ALL
                       SELECT topic FROM {topics_by state FROM outbox_messages AS o WHERE {is_listed}} AS k WHERE $3::text = '') AS t
    CROSS JOIN LATERAL (
        SELECT o.seq FROM outbox_messages AS o
        WHERE o.topic = t.topic AND {listed_after $1::text, $2::bigint} AND o.state <= $1::text AND {fits}
        ORDER BY o.state, o.seq LIMIT $8::int) AS d
    WHERE $1::text = 'dead' OR $1::text = 'pending' AND $5::text = ''
    UNION ALL
    (SELECT seq FROM fit AS o WHERE $1::text = 'leased' AND $5::text = '' AND state = 'leased' AND {open_keyed o} ORDER BY {free_at o})
), {page};

-- Whether the row o is in the index outbox_messages_listed.
-- part: is_listed
o.lease_token IS NULL AND o.state <> 'forwarded'

-- Whether the row o is in that index, after the state and sequence number {1}.
-- part: listed_after
{is_listed} AND (o.state, o.seq) > ({1})

-- Whether the row o passes the filters of list_messages, other than the state.
-- part: fits
(o.seq > $2::bigint
      AND ($3::text = '' OR o.topic = $3::text)
      AND ($4::text = '' OR o.tenant_id = $4::text)
      AND ($5::text = '' OR o.ordering_key = $5::text)
      AND ($6::text = '' OR strpos(o.last_error, $6::text) > 0)
      AND ($7::bigint = 0 OR coalesce(o.finished_at, o.due_at) <= now() - $7::bigint * interval '1 microsecond')) IS TRUE

-- part: fit
fit AS NOT MATERIALIZED (SELECT * FROM outbox_messages AS o WHERE {fits})

-- part: any_or_forwarded
($1::text = '' OR state IN ('forwarded', 'canceled'))

-- The rest of list_messages. The table open has the dead rows, and the unfinished rows that are not read
-- here.
-- part: page
few AS MATERIALIZED (
    SELECT seq FROM outbox_messages WHERE $3::text <> '' AND topic = $3::text ORDER BY message_id LIMIT 1000
), found AS MATERIALIZED (
    SELECT seq FROM open
    UNION ALL
    (SELECT seq FROM fit WHERE $1::text = 'leased' AND state = 'leased' AND ordering_key IS NULL ORDER BY lease_until, seq)
    UNION ALL
    (SELECT seq FROM fit WHERE $1::text IN ('pending', 'leased') AND $5::text <> '' AND (state = $1::text) IS TRUE
       AND state IN ('pending', 'leased') AND ordering_key BETWEEN $5::text AND $5::text AND seq > $2::bigint
     ORDER BY ordering_key, seq LIMIT $8::int)
    UNION ALL
    (SELECT seq FROM fit WHERE CASE WHEN $1::text IN ('', 'forwarded') THEN (SELECT count(*) FROM few) BETWEEN 1 AND 999 END
       AND {any_or_forwarded} AND seq = ANY (ARRAY(SELECT seq FROM few)))
    UNION ALL
    (SELECT seq FROM fit WHERE CASE WHEN $1::text IN ('', 'forwarded') THEN $3::text = '' OR (SELECT count(*) FROM few) = 1000 END
       AND {any_or_forwarded} AND seq > $2::bigint ORDER BY seq LIMIT $8::int)
)
SELECT o.seq, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       CASE WHEN $9::boolean THEN o.payload END, o.metadata, o.content_type, o.source,
       (extract(epoch FROM CASE WHEN isfinite(o.occurred_at) THEN least(o.occurred_at, '9999-12-31') END) * 1000000)::bigint, (extract(epoch FROM least(greatest(o.due_at, '0001-01-01'), '9999-12-31')) * 1000000)::bigint,
       o.state, o.attempt, o.rejections, o.lease_owner, (extract(epoch FROM o.lease_until) * 1000000)::bigint,
       o.last_error, (extract(epoch FROM o.finished_at) * 1000000)::bigint, o.erased_at IS NOT NULL
FROM outbox_messages AS o WHERE o.seq = ANY (ARRAY(SELECT seq FROM found ORDER BY seq LIMIT $8::int))
ORDER BY o.seq

-- Makes dead rows pending again, with their attempt and rejection counts reset, and returns their
-- new sequence numbers. The rows keep their relative order, and each is published after the
-- messages that are already queued with its ordering key.
--
-- Arguments: $1 JSON array of sequence numbers.
--
-- Renumbering gives a row a defined position. Under its old number, it could be published at the same
-- time as a later row of its key that is leased. Rows are locked in sequence order, so that
-- concurrent requeues cannot deadlock. The UPDATE finds rows by physical location. A join on seq
-- would scan the whole table for each row if many rows have become dead since the last ANALYZE.
-- name: requeue_dead_rows
WITH dead AS MATERIALIZED (
    SELECT o.seq, o.tableoid AS part, o.ctid AS place FROM outbox_messages AS o
    WHERE o.seq = ANY (ARRAY(SELECT r::text::bigint FROM json_array_elements($1::text::json) AS r)) AND (o.state = 'dead') IS TRUE
    ORDER BY o.seq FOR UPDATE
), numbered AS MATERIALIZED (
    SELECT d.part, d.place, nextval((SELECT pg_get_serial_sequence('outbox_messages', 'seq'))::regclass) AS number
    FROM (SELECT part, place FROM dead ORDER BY seq) AS d
)
UPDATE outbox_messages AS o
SET seq = n.number, state = 'pending', due_at = now(), attempt = 0, rejections = 0, unclassified = 0, finished_at = NULL
FROM numbered AS n
WHERE o.ctid = n.place AND o.tableoid = n.part
RETURNING o.seq;

-- Deletes dead rows and returns their sequence numbers.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: discard_dead_rows
WITH dead AS MATERIALIZED (
    SELECT o.tableoid AS part, o.ctid AS place FROM outbox_messages AS o
    WHERE o.seq = ANY (ARRAY(SELECT r::text::bigint FROM json_array_elements($1::text::json) AS r)) AND (o.state = 'dead') IS TRUE
    ORDER BY o.seq FOR UPDATE
)
DELETE FROM outbox_messages AS o USING dead AS d
WHERE o.ctid = d.place AND o.tableoid = d.part
RETURNING o.seq;
