-- Statements of package sqlqueue for the queues in inbox_stored, for PostgreSQL.
--
-- Each consumer has a main queue for accepted messages and a retry queue for failed messages from a
-- broker. The consumer column holds the queue name.
--
-- The statements mirror those in outbox.sql, which explains their design. The stored states are
-- 'accepted' (unclaimed: pending, scheduled or retrying), 'leased' (running), 'processed',
-- 'canceled' and 'dead'.

-- Reserves and returns sequence numbers. This keeps the numbers in the caller's order when the
-- library splits a large list of messages across several INSERT statements.
--
-- Arguments: $1 how many numbers to reserve.
-- name: reserve_numbers
SELECT nextval((SELECT pg_get_serial_sequence('inbox_stored', 'seq'))::regclass)
FROM generate_series(1, $1::bigint);

-- Reports whether the sequence of inbox_stored is behind the highest sequence number in the table.
-- This happens after the data is moved by logical replication.
-- name: is_sequence_behind
SELECT coalesce(pg_sequence_last_value(pg_get_serial_sequence('inbox_stored', 'seq')::regclass), 0) < max(seq) FROM inbox_stored;

-- Stores messages for a consumer to handle later. Each gets a deduplication record in
-- inbox_messages (its inbox row) and a row in inbox_stored. It skips each message whose ID or
-- idempotency key already has an inbox row, or whose ID is in the consumer's retry queue. A message
-- that is not skipped replaces any processed or canceled row with its ID. If its ID has a dead
-- row, it gets only the inbox row, and the library decides whether it replaces that row. Returns one
-- row: a JSON array with [seq, '', id, due] for each accepted message (NULL if there are none), and
-- the restored lock_timeout.
--
-- Arguments:
--   $1  lock wait timeout, such as '5000ms'
--   $2  JSON array of messages (see wireRow in package outboxstore)
--   $3  consumer
--   $4  the concatenated payloads, as in outbox.sql
--
-- The inbox row is inserted first, with the same lock wait as in insert_inbox_row in inbox_dedup.sql. The
-- NOT EXISTS conditions avoid waiting for an existing inbox row, which stays locked while its handler
-- runs.
-- name: append_binary
WITH {bound}, numbered AS MATERIALIZED (
    SELECT coalesce(g.seq, nextval((SELECT pg_get_serial_sequence('inbox_stored', 'seq'))::regclass)) AS number,
           g.place, g.topic, g.id, g.tenant, g.key, g.ordering, g.start, g.size, g.metadata, g.type, g.source, g.digest,
           'epoch'::timestamptz + g.occurred * interval '1 microsecond' AS occurred,
           'epoch'::timestamptz + g.due * interval '1 microsecond' AS due
    FROM (SELECT * FROM json_to_recordset($2::text::json) AS r(
              n bigint, place bigint, seq bigint, topic text, id text, tenant text, key text, ordering text,
              start int, size int, metadata text, type text, source text, occurred bigint, due bigint, digest bigint)
          ORDER BY r.n) AS g
), fresh AS (
    INSERT INTO inbox_messages (state, consumer, message_id, tenant_id, idempotency_key, digest)
    SELECT 'a', $3::text, g.id, g.tenant, g.key, g.digest
    FROM bound, numbered AS g
    WHERE {is_new $3::text}
    ORDER BY g.place
    ON CONFLICT DO NOTHING
    RETURNING message_id
), staged AS (
    INSERT INTO inbox_stored AS o (seq, consumer, topic, message_id, tenant_id, idempotency_key, ordering_key,
                                   payload, metadata, content_type, source, occurred_at, due_at, digest)
    SELECT g.number, $3::text, g.topic, g.id, g.tenant, g.key, g.ordering,
           substr($4::bytea, g.start, g.size), g.metadata, g.type, g.source, g.occurred,
           coalesce(g.due, least(g.occurred, now())), g.digest
    FROM numbered AS g WHERE (g.id IN (SELECT message_id FROM fresh)) IS TRUE
    ORDER BY g.place
    {or_replace}
)
SELECT rows.fresh, set_config('lock_timeout', (SELECT before FROM bound), true)
FROM (SELECT json_agg(json_build_array(seq, '', message_id,
                                       (extract(epoch FROM due_at) * 1000000)::bigint))::text AS fresh
      FROM staged) AS rows;

-- Stores a single message, with the same behavior and result as append_binary. $1 to $11 are as in
-- append_one_binary of outbox.sql, $12 is the consumer, $13 the digest, and $14 the payload.
-- name: append_one_binary
WITH {bound}, fresh AS (
    INSERT INTO inbox_messages (state, consumer, message_id, tenant_id, idempotency_key, digest)
    SELECT 'a', $12::text, g.id, g.tenant, g.key, CAST($13 AS bigint)
    FROM bound, (SELECT $3::text AS id, $4::text AS tenant, $5::text AS key) AS g
    WHERE {is_new $12::text}
    ON CONFLICT DO NOTHING
    RETURNING 1
), staged AS (
    INSERT INTO inbox_stored AS o (consumer, topic, message_id, tenant_id, idempotency_key, ordering_key,
                                   payload, metadata, content_type, source, occurred_at, due_at, digest)
    SELECT $12::text, $2::text, $3::text, $4::text, $5::text, $6::text, $14::bytea, $7::text, $8::text, $9::text,
           'epoch'::timestamptz + $10::bigint * interval '1 microsecond',
           coalesce('epoch'::timestamptz + $11::bigint * interval '1 microsecond',
                    least('epoch'::timestamptz + $10::bigint * interval '1 microsecond', now())),
           CAST($13 AS bigint)
    FROM fresh
    {or_replace}
)
SELECT (SELECT json_build_array(json_build_array(seq, '', message_id, (extract(epoch FROM due_at) * 1000000)::bigint))::text FROM staged),
       set_config('lock_timeout', before, true)
FROM bound;

-- Whether the consumer {1} has no row with the ID or idempotency key of the message g.
-- The subqueries select no columns, because each column adds to the statement's startup cost.
-- part: is_new
NOT EXISTS (SELECT FROM (SELECT FROM inbox_messages AS m, {by_index}
          WHERE m.consumer = {1} AND m.message_id BETWEEN g.id AND g.id ORDER BY m.message_id LIMIT 1) AS by_id)
      AND (g.key IS NULL OR NOT EXISTS (SELECT FROM (SELECT FROM inbox_messages AS m, {by_index}
          WHERE m.consumer = {1} AND m.tenant_id = g.tenant AND m.idempotency_key BETWEEN g.key AND g.key ORDER BY m.idempotency_key LIMIT 1) AS by_key))
      AND NOT EXISTS (SELECT FROM (SELECT FROM inbox_stored AS s, {by_index}
          WHERE s.consumer = {retry_queue {1}} AND s.message_id BETWEEN g.id AND g.id ORDER BY s.message_id LIMIT 1) AS retrying)

-- part: or_replace
ON CONFLICT (consumer, message_id) DO UPDATE
    SET seq = excluded.seq, topic = excluded.topic, tenant_id = excluded.tenant_id, idempotency_key = excluded.idempotency_key,
        ordering_key = excluded.ordering_key, payload = excluded.payload, metadata = excluded.metadata,
        content_type = excluded.content_type, source = excluded.source, occurred_at = excluded.occurred_at,
        due_at = excluded.due_at, state = 'accepted', attempt = 0, rejections = 0, last_error = NULL, finished_at = NULL,
        erased_at = NULL, stripped = false, digest = excluded.digest, must_run = false
    WHERE o.state IN ('processed', 'canceled')
    RETURNING o.seq, o.message_id, o.due_at

-- Deletes inbox rows whose lease has expired and that have the ID or idempotency key of one of the given
-- messages. Such a row was left by an unfinished delivery in leased mode. The next append can then accept
-- the message. Rows that another transaction has locked are skipped. This statement runs before
-- find_duplicates, with the same arguments.
--
-- Arguments:
--   $1  JSON array of {n, topic, id, tenant, key}, where n is the message's position
--   $2  consumer
-- name: delete_expired_inbox_rows
WITH old AS MATERIALIZED (
    SELECT i.* FROM json_to_recordset($1::text::json) AS g(n bigint, topic text, id text, tenant text, key text)
    CROSS JOIN LATERAL (
        SELECT g.id
        UNION ALL
        SELECT message_id FROM {row_by_key m.consumer = $2::text AND m.tenant_id = g.tenant AND m.idempotency_key BETWEEN g.key AND g.key}) AS same(id)
    CROSS JOIN LATERAL (
        SELECT m.tableoid AS part, m.ctid AS place FROM inbox_messages AS m, {by_index}
        WHERE m.consumer = $2::text AND m.message_id BETWEEN same.id AND same.id
          AND (m.state = 'l' AND (m.lease_until >= clock_timestamp()) IS NOT TRUE) IS TRUE
        ORDER BY m.message_id LIMIT 1 FOR UPDATE OF m SKIP LOCKED) AS i
)
DELETE FROM inbox_messages AS m
USING unnest(ARRAY(SELECT part FROM old), ARRAY(SELECT place FROM old)) AS o(part, place)
WHERE EXISTS (SELECT FROM old) AND m.ctid = o.place AND m.tableoid = o.part;

-- For each message that append_binary skipped as a duplicate, returns the existing message.
-- It looks for an inbox row with the same idempotency key, then for one with the same message ID,
-- and then for the message ID in the retry queue. If the match has no row in inbox_stored, or only
-- one that is dead, erased or stripped, the result has sequence number 0 and no payload.
--
-- Columns: n (from the argument), sequence number, topic, message ID, tenant, idempotency key,
-- ordering key, payload, metadata, content type, source, occurrence time, due time, canceled,
-- erased, digest or 0, and whether a row without a digest has been edited.
--
-- Arguments:
--   $1  JSON array of {n, topic, id, tenant, key}, where n is the message's position
--   $2  consumer
-- name: find_duplicates
SELECT g.n, coalesce(o.seq, 0), coalesce(o.topic, ''), found.message_id, found.tenant_id, found.idempotency_key, o.ordering_key,
       o.payload, coalesce(o.metadata, '{}'), o.content_type, o.source,
       (extract(epoch FROM CASE WHEN isfinite(o.occurred_at) THEN least(o.occurred_at, '9999-12-31') END) * 1000000)::bigint,
       (extract(epoch FROM least(greatest(coalesce(o.due_at, found.recorded_at), '0001-01-01'), '9999-12-31')) * 1000000)::bigint,
       (r.state = 'canceled') IS TRUE, r.erased_at IS NOT NULL, coalesce(found.digest, o.digest, 0),
       CASE WHEN o.seq IS NOT NULL AND o.digest IS NULL THEN {was_edited o} ELSE false END
FROM json_to_recordset($1::text::json) AS g(n bigint, topic text, id text, tenant text, key text)
CROSS JOIN LATERAL (
    SELECT * FROM (
        SELECT 2 AS rank, consumer, message_id, tenant_id, idempotency_key, digest, recorded_at
        FROM {row_by_id m.consumer = $2::text AND m.message_id BETWEEN g.id AND g.id}
        UNION ALL
        SELECT 1, consumer, message_id, tenant_id, idempotency_key, digest, recorded_at
        FROM {row_by_key m.consumer = $2::text AND m.tenant_id = g.tenant AND m.idempotency_key BETWEEN g.key AND g.key}
        UNION ALL
        SELECT 3, consumer, message_id, tenant_id, idempotency_key, digest, due_at
        FROM {stored_by_id s.consumer = {retry_queue $2::text} AND s.message_id BETWEEN g.id AND g.id}
    ) AS either
    ORDER BY rank LIMIT 1
) AS found
LEFT JOIN LATERAL (SELECT * FROM {stored_by_id s.consumer = found.consumer AND s.message_id BETWEEN found.message_id AND found.message_id}) AS r
    ON r.state <> 'dead'
LEFT JOIN LATERAL (SELECT r.*) AS o ON r.erased_at IS NULL AND NOT r.stripped;

-- Whether an operator has edited the row {1}, whose consumer is $2. Only a broker's message has a
-- mark in its metadata. For an accepted message, the saved original shows the edit; see inbox_operator.sql.
-- part: was_edited
({edited {1}} OR EXISTS (SELECT FROM {stored_by_id s.consumer = $2::text || {first_original} AND s.message_id BETWEEN {1}.message_id AND {1}.message_id}))

-- The suffix of the consumer under which the first edit of a message saves its original.
-- part: first_original
' (as it was 1)'

-- Sets the planner options for the claim that follows in the same transaction.
-- name: use_indexes_to_claim
SELECT {use_indexes};

-- Preserves message order across a consumer's two queues, the main queue and the retry queue. It
-- compares the row {1} with the first unfinished row e of its ordering key in the other queue:
--   - The row that was stored first goes first.
--   - The exception is a row of the main queue that has never been claimed and is due after the other
--     row. It was scheduled, so it goes second.
--   - A leased row of the retry queue stays first, even if the due times have changed since its claim.
--
-- The key is compared with >= and <= instead of =, which keeps the planner on the ordering key index.
-- part: and_in_order
AND ((SELECT CASE WHEN {is_retry_queue $11::text}
                  THEN e.seq < {1}.seq AND {1}.state <> 'leased' AND (e.attempt > 0 OR e.due_at <= {1}.due_at)
                  ELSE e.seq < {1}.seq OR e.state = 'leased' OR {1}.attempt = 0 AND {1}.due_at > e.due_at END
      FROM inbox_stored AS e
      WHERE e.consumer = {other_queue $11::text} AND e.state IN ('accepted', 'leased')
        AND e.ordering_key >= {1}.ordering_key AND e.ordering_key <= {1}.ordering_key
      ORDER BY e.ordering_key, e.seq LIMIT 1) IS NOT TRUE)

-- Lets the row {1} of a retry queue be claimed before its backoff ends, if another delivery of the
-- same message has since been processed or accepted. The claimed row is then skipped as a
-- duplicate and no longer blocks later messages with its ordering key.
--
-- To prevent a redelivery loop, this applies only while the row's claim count (the attempt column)
-- does not exceed its failure count (the rejections column).
-- part: or_duplicate
OR ({1}.attempt <= {1}.rejections AND {is_retry_queue $11::text} AND coalesce(
    (SELECT m.state IN ('p', 'a') FROM inbox_messages AS m WHERE m.consumer = {owner $11::text} AND m.message_id = {1}.message_id
         AND {same_message {1}}), false))

-- Restricts a claim to the topic $12. The row {1} matches if $12 is empty, if it has that topic, or
-- if it is exempt from topic filters (see any_topic in parts.sql). The condition is never NULL,
-- because the claim aggregates it over the rows of an ordering key, and aggregates ignore NULL.
-- part: and_topic
AND (($12::text = '' OR {1}.topic = $12::text OR {any_topic {1}}) IS TRUE)

-- Leases due rows of a queue, preferring the oldest, and returns them in no particular order. A row
-- that fails the topic filter is not leased and blocks the later rows of its ordering key. The
-- result columns, the byte limit and the handling of ordering keys are the same as for
-- claim_marked in outbox.sql.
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
--   $11  queue name
--   $12  topic, or '' for any
--   $13  the mark, or a negative number for none
--
-- The columns digest, must_run and lease_expired follow the row's others. If the claim has taken over an
-- expired lease, the last is 2 if the start of that delivery was recorded, and 1 otherwise. For other rows
-- it is 0 or NULL.
--
-- MySQL and SQLite have claim_bounded instead, which has neither $13 nor the last column.
-- name: claim_marked
WITH RECURSIVE keys AS (
    SELECT first.*, 1 AS passed, 0 AS found_before
    FROM ({next_key o.ordering_key >= $6::text AND (o.ordering_key > $6::text OR $6::text = '')}) AS first
    UNION ALL
    SELECT next.*, k.passed + 1, k.found_before + k.free::int
    FROM keys AS k CROSS JOIN LATERAL ({next_key o.ordering_key > k.ordering_key}) AS next
    WHERE k.passed < $7::int AND k.found_before + k.free::int < $4::int
), scan AS (
    SELECT seq, free, $13::bigint >= 0 AS marked FROM keys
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
    SELECT '+' AS found, $5::int, $6::text, $7::int FROM inbox_stored AS o
    WHERE o.consumer = $11::text AND o.state IN ('accepted', 'leased') AND o.ordering_key IS NOT NULL AND o.seq >= $13::bigint
    ORDER BY o.ordering_key, o.seq LIMIT 1
), {keyless}, oldest AS (
    SELECT * FROM due UNION ALL SELECT * FROM expired ORDER BY since, seq LIMIT $4::int
), {claimed SELECT seq FROM (SELECT seq, sum(bytes) OVER (ORDER BY since, seq ROWS UNBOUNDED PRECEDING) - bytes AS bytes_before FROM oldest) AS sized
            WHERE bytes_before < $10::bigint AND NOT EXISTS (SELECT FROM keyed)}
SELECT (SELECT found FROM keyed), claimed.*, NULL::bigint FROM (SELECT) AS always LEFT JOIN claimed ON true;

-- Replaces use_indexes_to_claim for claim_keyless_one, which needs the settings only in a small table.
-- name: use_indexes_to_claim_one
{while_small 10, ARRAY['inbox_stored']};

-- A cheaper claim_keyless for the case that at most one row is due; see claim_marked_one in outbox.sql.
-- $6 is the queue name.
-- name: claim_keyless_one
WITH found AS MATERIALIZED (
    SELECT min(seq) AS seq, count(*) > 1 OR EXISTS (SELECT FROM ({keyed_where o.consumer = (SELECT $6::text) AND o.seq >= (SELECT $5::bigint)} LIMIT 1) AS keyed) AS more
    FROM ({due_where o.consumer = (SELECT $6::text) AND o.due_at >= (SELECT {earliest $4})} LIMIT 2 FOR UPDATE OF o SKIP LOCKED) AS due
), claimed AS ({lease_where o.seq = (SELECT seq FROM found WHERE NOT more)})
SELECT CASE WHEN more THEN '+' END, claimed.*, NULL::bigint FROM found LEFT JOIN claimed ON true;

-- See has_claimable_rows in outbox.sql. $3 is the queue name. The library does not use it for a retry
-- queue.
-- name: has_claimable_rows
SELECT CASE WHEN current_setting('transaction_isolation') = 'serializable' THEN true ELSE (SELECT count(*) >= 32 OR bool_or(free) IS TRUE FROM (
    ({due_where o.consumer = (SELECT $3::text) AND o.due_at >= (SELECT {earliest $1})} LIMIT 1)
    UNION ALL
    ({keyed_where o.consumer = (SELECT $3::text) AND o.seq >= (SELECT $2::bigint)} LIMIT 32)) AS unfinished) END;

-- The due rows without an ordering key that meet the condition {1}.
-- part: due_where
SELECT o.seq, true AS free FROM inbox_stored AS o, {by_index}
    WHERE o.state = 'accepted' AND o.ordering_key IS NULL AND o.due_at <= now() AND {1} ORDER BY o.due_at, o.seq

-- The unfinished rows with an ordering key that meet the condition {1}.
-- part: keyed_where
SELECT o.seq, {free_at o} <= now() AS free FROM inbox_stored AS o, {by_index}
    WHERE o.state IN ('accepted', 'leased') AND o.ordering_key IS NOT NULL AND {1} ORDER BY o.ordering_key, o.seq

-- See earliest in outbox.sql.
-- part: earliest
CASE WHEN {1}::bigint > -72057594037927936 THEN 'epoch'::timestamptz + {1}::bigint * interval '1 microsecond' ELSE '-infinity' END

-- See claim_due_keys in outbox.sql. For a retry queue, recent includes the rows of the main queue,
-- because a duplicate may block them; see or_duplicate.
-- name: claim_due_keys
WITH recent AS MATERIALIZED (
    SELECT k.ordering_key FROM (SELECT $11::text UNION ALL SELECT {owner $11::text} WHERE {is_retry_queue $11::text}) AS q(name)
    CROSS JOIN LATERAL (
        SELECT o.ordering_key FROM inbox_stored AS o
        WHERE o.consumer = q.name AND o.state = 'accepted' AND {open_keyed o} AND {free_at o} <= now() ORDER BY {free_at o} DESC LIMIT $7::int) AS k
), lapsed AS MATERIALIZED (
    SELECT o.ordering_key FROM inbox_stored AS o
    WHERE $9::boolean AND o.consumer = $11::text AND o.state = 'leased' AND {open_keyed o} AND {free_at o} < now() ORDER BY {free_at o} LIMIT $7::int
), scan AS MATERIALIZED (
    SELECT o.seq, true AS free, true AS marked FROM inbox_stored AS o
    WHERE o.seq = ANY (ARRAY(
        SELECT head.seq FROM (SELECT * FROM recent UNION SELECT * FROM lapsed) AS k
        CROSS JOIN LATERAL ({next_key o.ordering_key >= k.ordering_key AND o.ordering_key <= k.ordering_key}) AS head
        WHERE head.free AND $6::text IS NOT NULL))
      AND (CASE o.state WHEN 'accepted' THEN o.due_at <= now() {or_duplicate o} WHEN 'leased' THEN o.lease_until < now() ELSE false END {and_topic o})
    ORDER BY o.seq LIMIT $4::int FOR UPDATE SKIP LOCKED
), {lease}
SELECT CASE WHEN greatest((SELECT count(*) FROM recent), (SELECT count(*) FROM lapsed)) >= $7::int THEN '+' END, claimed.*, NULL::bigint
FROM (SELECT) AS always LEFT JOIN claimed ON true;

-- See next_key in outbox.sql.
-- part: next_key
SELECT o.ordering_key, o.seq,
       (CASE o.state WHEN 'accepted' THEN o.due_at <= now() {or_duplicate o} ELSE o.lease_until < now() END {and_topic o} {and_in_order o}) AS free
FROM inbox_stored AS o
WHERE o.consumer = $11::text AND o.state IN ('accepted', 'leased') AND o.ordering_key IS NOT NULL AND o.seq >= $13::bigint AND {1}
ORDER BY o.ordering_key, o.seq LIMIT 1

-- The common table expressions that the claim statements share. They lease rows of the keys in scan
-- and rows without a key.
-- part: lease
heads AS MATERIALIZED (
    SELECT o.seq, o.ordering_key FROM inbox_stored AS o
    WHERE o.seq = ANY (ARRAY(SELECT seq FROM scan WHERE free))
      AND (CASE o.state WHEN 'accepted' THEN o.due_at <= now() {or_duplicate o} WHEN 'leased' THEN o.lease_until < now() ELSE false END {and_topic o})
    FOR UPDATE SKIP LOCKED
), lanes AS MATERIALIZED (
    SELECT lane.seq, lane.since, lane.bytes, lane.rank, head.ordering_key
    FROM heads AS head CROSS JOIN LATERAL (
        SELECT r.seq, r.bytes, max(r.due_at) OVER upto AS since, row_number() OVER upto AS rank, bool_and(r.free) OVER upto AS free
        FROM (SELECT o.ordering_key, o.seq, o.due_at, octet_length(o.payload) + octet_length(o.metadata) AS bytes,
                     (CASE o.state WHEN 'accepted' THEN o.due_at <= now() {or_duplicate o} ELSE o.lease_until < now() END {and_topic o} {and_in_order o}) AS free
              FROM inbox_stored AS o
              WHERE o.consumer = $11::text AND o.ordering_key >= head.ordering_key AND o.ordering_key <= head.ordering_key
                AND o.seq >= CASE WHEN (SELECT bool_or(marked) FROM scan) THEN -9223372036854775808 ELSE head.seq END
                AND o.state IN ('accepted', 'leased')
              ORDER BY o.ordering_key, o.seq LIMIT $5::int) AS r
        WINDOW upto AS (ORDER BY r.ordering_key, r.seq)
    ) AS lane
    WHERE lane.free
), {keyless}, oldest AS (
    SELECT seq, since, bytes, 1 AS rank, NULL AS ordering_key FROM due
    UNION ALL SELECT seq, since, bytes, 1, NULL FROM expired
    UNION ALL SELECT seq, since, bytes, rank, ordering_key FROM lanes
    ORDER BY since, seq LIMIT $4::int
), picked AS MATERIALIZED (
    SELECT seq, rank, ordering_key
    FROM (SELECT *, sum(bytes) OVER (ORDER BY since, seq ROWS UNBOUNDED PRECEDING) - bytes AS bytes_before FROM oldest) AS sized
    WHERE bytes_before < $10::bigint
), held AS MATERIALIZED (
    SELECT o.seq FROM inbox_stored AS o
    WHERE o.seq = ANY (ARRAY(SELECT seq FROM picked WHERE ordering_key IS NOT NULL))
      AND (CASE o.state WHEN 'accepted' THEN o.due_at <= now() {or_duplicate o} WHEN 'leased' THEN o.lease_until < now() ELSE false END {and_topic o})
    FOR UPDATE SKIP LOCKED
), whole AS (
    SELECT p.seq, p.rank, row_number() OVER (PARTITION BY p.ordering_key ORDER BY p.seq) AS place
    FROM picked AS p JOIN held USING (seq)
), {claimed SELECT seq FROM picked WHERE ordering_key IS NULL UNION ALL SELECT seq FROM whole WHERE rank = place}

-- Locks the rows without an ordering key that are due or whose lease has expired.
-- part: keyless
due AS MATERIALIZED (
    SELECT o.seq, o.due_at AS since, octet_length(o.payload) + octet_length(o.metadata) AS bytes FROM inbox_stored AS o
    WHERE o.consumer = $11::text AND o.state = 'accepted' AND o.ordering_key IS NULL AND o.due_at <= now() {and_topic o}
      AND o.due_at >= {earliest $8}
    ORDER BY o.due_at, o.seq LIMIT $4::int FOR UPDATE SKIP LOCKED
), expired AS MATERIALIZED (
    SELECT o.seq, o.due_at AS since, octet_length(o.payload) + octet_length(o.metadata) AS bytes FROM inbox_stored AS o
    WHERE $9::boolean AND o.consumer = $11::text AND o.state = 'leased' AND o.ordering_key IS NULL AND o.lease_until < now() {and_topic o}
    ORDER BY o.lease_until, o.seq LIMIT $4::int FOR UPDATE SKIP LOCKED
)

-- Leases the rows whose sequence numbers the query {1} selects. The subquery sees a row as it was before.
-- part: claimed
claimed AS (
    {lease_where o.seq = ANY (ARRAY({1}))},
              CASE WHEN o.attempt > 1 THEN (SELECT 2 - (old.lease_owner LIKE '% (claimed)')::int FROM inbox_stored AS old WHERE old.seq = o.seq) END AS lease_expired
)

-- part: lease_where
UPDATE inbox_stored AS o
    SET state = 'leased', attempt = o.attempt + 1, lease_owner = $1::text, lease_token = $2::text,
        lease_until = clock_timestamp() + $3::bigint * interval '1 microsecond'
    WHERE {1}
    RETURNING o.seq, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
              o.payload, o.metadata, o.content_type, o.source,
              (extract(epoch FROM CASE WHEN isfinite(o.occurred_at) THEN least(o.occurred_at, '9999-12-31') END) * 1000000)::bigint AS occurred,
              (date_part('epoch', least(greatest(o.due_at, '0001-01-01'), '9999-12-31')) * 1000000)::bigint AS due,
              o.attempt, o.rejections, (date_part('epoch', o.lease_until) * 1000000)::bigint AS until, o.digest, o.must_run

-- Ends leases, so that the rows can be claimed again. A positive "delay" moves a row's due time to
-- at least that many microseconds from now. Otherwise the due time is unchanged. Only rows whose
-- lease token is still current are affected, and their sequence numbers are returned.
--
-- Arguments: $1 JSON array of {seq, lease_token, delay}.
--
-- The condition seq = ANY (ARRAY(…)) makes the planner use the primary key, here and in the
-- statements below; see complete_claims in outbox.sql.
-- name: release_claims
WITH g AS MATERIALIZED (
    SELECT * FROM json_to_recordset($1::text::json) AS l(seq bigint, lease_token text, delay bigint, unused int)
)
UPDATE inbox_stored AS o
SET state = 'accepted', lease_token = NULL, lease_owner = NULL, lease_until = NULL, attempt = o.attempt - coalesce(g.unused, 0),
    due_at = CASE WHEN g.delay > 0 THEN greatest(o.due_at, now() + g.delay * interval '1 microsecond') ELSE o.due_at END
FROM g
WHERE o.seq = ANY (ARRAY(SELECT seq FROM g)) AND o.seq = g.seq AND o.lease_token = g.lease_token AND o.state = 'leased'
RETURNING o.seq;

-- Sets leases to expire the given duration from now. Only rows whose lease token is still current
-- are affected, and their sequence numbers are returned.
--
-- Arguments:
--   $1  JSON array of {seq, lease_token}
--   $2  lease duration in microseconds
--
-- A row that is locked by its handler's open transaction is skipped. That lock already keeps other
-- claims away, and the renewal must not wait for it.
-- name: renew_claims
WITH g AS MATERIALIZED (
    SELECT * FROM json_to_recordset($1::text::json) AS l(seq bigint, lease_token text)
)
UPDATE inbox_stored
SET lease_until = clock_timestamp() + $2::bigint * interval '1 microsecond'
WHERE seq = ANY (ARRAY(
    SELECT o.seq FROM g JOIN inbox_stored AS o ON o.seq = g.seq AND o.lease_token = g.lease_token
    WHERE o.seq = ANY (ARRAY(SELECT seq FROM g)) AND o.state = 'leased'
    FOR UPDATE OF o SKIP LOCKED))
RETURNING seq;

-- Records a nacked delivery of each given row: increments its failure count, stores the error and
-- ends its lease. The row is due again after "delay" microseconds. Only rows whose lease token is
-- still current are affected, and their sequence numbers are returned.
--
-- Arguments: $1 JSON array of {seq, lease_token, delay, error}.
--
-- Unlike reject_claims in outbox.sql, this statement never marks a row as dead. The middleware around the
-- handler enforces the attempt limit.
-- name: reject_claims
WITH g AS MATERIALIZED (
    SELECT * FROM json_to_recordset($1::text::json) AS l(seq bigint, lease_token text, delay bigint, error text)
)
UPDATE inbox_stored AS o
SET rejections = o.rejections + 1, last_error = g.error,
    state = 'accepted', lease_token = NULL, lease_owner = NULL, lease_until = NULL,
    due_at = CASE WHEN g.delay > 0 THEN greatest(o.due_at, now() + g.delay * interval '1 microsecond') ELSE o.due_at END
FROM g
WHERE o.seq = ANY (ARRAY(SELECT seq FROM g)) AND o.seq = g.seq AND o.lease_token = g.lease_token AND o.state = 'leased'
RETURNING o.seq;

-- Returns the numbers of unclaimed, running and dead rows in a queue, and how long the oldest
-- unclaimed row has been due, in microseconds. The last value is 0 or NULL if no row is due. A dead
-- message is not counted if a later delivery of it was processed or accepted.
--
-- Arguments: $1 row limit of each subquery, so large counts are lower bounds; $2 queue name.
-- name: count_backlog
WITH dead AS NOT MATERIALIZED (
    SELECT consumer, message_id, tenant_id, idempotency_key, digest FROM inbox_stored AS o
    WHERE o.consumer = $2::text AND o.state BETWEEN 'dead' AND 'dead' AND {failed o} ORDER BY o.state, o.seq
), {stats SELECT due_at FROM inbox_stored AS o WHERE consumer = $2::text AND state = 'accepted' AND {open_keyed o} ORDER BY {free_at o} LIMIT 1};

-- The body of count_backlog. {1} selects the earliest due time of the rows with an ordering key.
-- part: stats
free AS MATERIALIZED (
    SELECT due_at FROM inbox_stored
    WHERE consumer = $2::text AND state = 'accepted' AND ordering_key IS NULL ORDER BY due_at, seq LIMIT $1::int
), keyed AS MATERIALIZED (
    SELECT state, due_at FROM inbox_stored
    WHERE consumer = $2::text AND state IN ('accepted', 'leased') AND ordering_key IS NOT NULL ORDER BY ordering_key, seq LIMIT $1::int
)
SELECT (SELECT count(*) FROM free) + (SELECT count(*) FROM keyed WHERE state = 'accepted'),
       (SELECT count(*) FROM (SELECT FROM inbox_stored WHERE consumer = $2::text AND state = 'leased' AND ordering_key IS NULL
                              ORDER BY lease_until, seq LIMIT $1::int) AS l)
           + (SELECT count(*) FROM keyed WHERE state = 'leased'),
       (SELECT count(*) FROM (SELECT FROM (SELECT * FROM dead OFFSET 0) AS o WHERE NOT EXISTS (
           SELECT FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id AND {same_message o}
           OFFSET 0) LIMIT $1::int) AS d),
       (extract(epoch FROM now() - greatest(least((SELECT min(due_at) FROM free), ({1}), now()), '0001-01-01')) * 1000000)::bigint
