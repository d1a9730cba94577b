-- Statements of package sqlqueue for the queues in inbox_stored, for SQLite.
-- The contracts are in ../postgres/inbox_sqlqueue.sql.

-- Inserts the inbox rows of messages that are being accepted, and returns their message IDs. It skips each
-- message whose ID or idempotency key already has an inbox row, or whose ID is in the consumer's retry
-- queue.
--
-- It runs before append_binary, with that statement's first three arguments, because a SQLite statement
-- writes only one table.
-- name: insert_accepted_inbox_rows
INSERT INTO inbox_messages (state, consumer, message_id, tenant_id, idempotency_key, digest)
SELECT 'a', ?3, g.value ->> 'id', g.value ->> 'tenant', g.value ->> 'key', g.value ->> 'digest'
FROM json_each(?2) AS g
WHERE ?1 IS NOT NULL
  AND NOT EXISTS (SELECT 1 FROM inbox_stored AS r WHERE r.consumer = {retry_queue ?3} AND r.message_id = g.value ->> 'id')
ORDER BY g.key
ON CONFLICT DO NOTHING
RETURNING message_id;

-- It runs after insert_accepted_inbox_rows, and writes only inbox_stored. It stores each message that has
-- an inbox row in state 'a' and no unfinished stored copy. An earlier stored message with the same ID is
-- replaced if its inbox row was purged. If that message is dead, nothing is stored, and the library
-- decides whether the new message replaces it. It returns one row per accepted message: the JSON array
-- [[seq, '', id, due]], and an empty string.
-- name: append_binary
INSERT INTO inbox_stored (consumer, topic, message_id, tenant_id, idempotency_key, ordering_key,
                          payload, metadata, content_type, source, occurred_at, due_at, digest)
SELECT ?3, g.value ->> 'topic', g.value ->> 'id', g.value ->> 'tenant', g.value ->> 'key', g.value ->> 'ordering',
       coalesce(substr(?4, g.value ->> 'start', g.value ->> 'size'), x''),
       g.value ->> 'metadata', g.value ->> 'type', g.value ->> 'source', g.value ->> 'occurred',
       coalesce(g.value ->> 'due', min(coalesce(g.value ->> 'occurred', 9223372036854775807), CAST(unixepoch('subsec') * 1000000 AS INTEGER))),
       g.value ->> 'digest'
FROM json_each(?2) AS g
CROSS JOIN inbox_messages AS m ON m.consumer = ?3 AND {selective m.message_id = g.value ->> 'id'} AND m.state = 'a'
WHERE ?1 IS NOT NULL
  AND NOT EXISTS (SELECT 1 FROM inbox_stored AS o
                  WHERE o.consumer = ?3 AND o.message_id = g.value ->> 'id' AND o.state NOT IN ('processed', 'canceled'))
ORDER BY g.key
ON CONFLICT (consumer, message_id) DO UPDATE
SET seq = excluded.seq, topic = excluded.topic, tenant_id = excluded.tenant_id, idempotency_key = excluded.idempotency_key,
    ordering_key = excluded.ordering_key, payload = excluded.payload, metadata = excluded.metadata,
    content_type = excluded.content_type, source = excluded.source, occurred_at = excluded.occurred_at,
    due_at = excluded.due_at, state = 'accepted', attempt = 0, rejections = 0, last_error = NULL, finished_at = NULL,
    erased_at = NULL, stripped = 0, digest = excluded.digest, must_run = 0
RETURNING json_array(json_array(seq, '', message_id, due_at)), '';

-- name: delete_expired_inbox_rows
DELETE FROM inbox_messages
WHERE state = 'l' AND lease_until < CAST(unixepoch('subsec') * 1000000 AS INTEGER)
  AND {selective consumer = ?2} AND message_id IN (
    SELECT g.value ->> 'id' FROM json_each(?1) AS g
    UNION ALL
    SELECT (SELECT i.message_id FROM inbox_messages AS i
            WHERE i.consumer = ?2 AND i.tenant_id = g.value ->> 'tenant' AND i.idempotency_key = g.value ->> 'key') FROM json_each(?1) AS g);

-- name: find_duplicates
SELECT g.value ->> 'n', coalesce(o.seq, 0), coalesce(o.topic, ''), m.message_id, m.tenant_id, m.idempotency_key, o.ordering_key,
       o.payload, coalesce(o.metadata, '{}'), o.content_type, o.source, o.occurred_at, coalesce(o.due_at, m.recorded_at),
       r.state IS 'canceled', r.erased_at IS NOT NULL, coalesce(m.digest, o.digest, 0),
       CASE WHEN o.seq IS NOT NULL AND o.digest IS NULL THEN {was_edited o} ELSE 0 END
FROM json_each(?1) AS g
CROSS JOIN inbox_messages AS m ON {selective m.consumer = ?2} AND m.message_id = coalesce(
    (SELECT i.message_id FROM inbox_messages AS i
     WHERE i.consumer = ?2 AND i.tenant_id = g.value ->> 'tenant' AND i.idempotency_key = g.value ->> 'key'),
    (SELECT i.message_id FROM inbox_messages AS i WHERE i.consumer = ?2 AND i.message_id = g.value ->> 'id'))
LEFT JOIN inbox_stored AS r ON {seq r} = (
    SELECT s.seq FROM inbox_stored AS s WHERE s.consumer = ?2 AND s.message_id = m.message_id AND s.state <> 'dead')
LEFT JOIN inbox_stored AS o ON {seq o} = iif(r.erased_at IS NULL AND NOT r.stripped, r.seq, NULL)
UNION ALL
SELECT g.value ->> 'n', o.seq, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       o.payload, o.metadata, o.content_type, o.source, o.occurred_at, o.due_at,
       0, 0, coalesce(o.digest, 0), CASE WHEN o.digest IS NULL THEN {was_edited o} ELSE 0 END
FROM json_each(?1) AS g CROSS JOIN inbox_stored AS o ON o.consumer = {retry_queue ?2} AND {selective o.message_id = g.value ->> 'id'}
WHERE NOT EXISTS (SELECT 1 FROM inbox_messages AS i WHERE i.consumer = ?2 AND i.message_id = o.message_id)
  AND NOT EXISTS (SELECT 1 FROM inbox_messages AS i
                  WHERE i.consumer = ?2 AND i.tenant_id = g.value ->> 'tenant' AND i.idempotency_key = g.value ->> 'key');

-- part: was_edited
({edited {1}} OR EXISTS (SELECT 1 FROM inbox_stored AS s WHERE s.consumer = ?2 || ' (as it was 1)' AND s.message_id = {1}.message_id))

-- part: and_in_order
AND ((SELECT CASE WHEN {is_retry_queue ?11}
                  THEN e.seq < {1}.seq AND {1}.state <> 'leased' AND (e.attempt > 0 OR e.due_at <= {1}.due_at OR e.due_at >= '')
                  ELSE e.seq < {1}.seq OR e.state = 'leased' OR {1}.attempt = 0 AND {1}.due_at > e.due_at AND {1}.due_at < '' END
      FROM inbox_stored AS e
      WHERE e.consumer = {other_queue ?11} AND e.state IN ('accepted', 'leased') AND e.ordering_key IS NOT NULL
        AND {selective e.ordering_key = {1}.ordering_key}
      ORDER BY e.seq LIMIT 1) IS NOT TRUE)

-- part: or_duplicate
OR ({1}.attempt <= {1}.rejections AND {is_retry_queue ?11} AND coalesce(
    (SELECT m.state IN ('p', 'a') FROM inbox_messages AS m WHERE m.consumer = {owner ?11} AND m.message_id = {1}.message_id
         AND {same_message {1}}), false))

-- part: and_topic
AND ((?12 = '' OR {1}.topic = ?12 OR {any_topic {1}}) IS TRUE)

-- Like claim_marked, without the mark and the column of the lowest sequence number. The first column and
-- ?7 are as in claim_bounded of outbox.sql.
--
-- For a retry queue, ready includes the rows of the main queue, because a duplicate may block them;
-- see or_duplicate.
-- name: claim_bounded
WITH RECURSIVE {ranges 'accepted'}, ready AS NOT MATERIALIZED (
    SELECT o.ordering_key FROM ranges AS r CROSS JOIN inbox_stored AS o WHERE o.consumer IN (?11, {owner ?11}) AND {has_key o} AND {in_range}
), {scan_ready ?6}, {lease};

-- The first ordering key after {1}, or the first of all if {1} is empty.
-- part: first_key
SELECT min(ordering_key) FROM inbox_stored
WHERE consumer = ?11 AND state IN ('accepted', 'leased') AND ordering_key IS NOT NULL AND ordering_key >= {1} AND (ordering_key > {1} OR {1} = '')

-- part: next_key
SELECT min(o.ordering_key) FROM inbox_stored AS o
WHERE o.consumer = ?11 AND o.state IN ('accepted', 'leased') AND o.ordering_key IS NOT NULL AND o.ordering_key > scan.ordering_key

-- The rest of a claim. It leases rows of the keys in scan and rows without a key.
-- part: lease
heads(seq, ordering_key) AS MATERIALIZED (
    SELECT o.seq, o.ordering_key
    FROM scan CROSS JOIN inbox_stored AS o
    WHERE {seq o} = (
        SELECT h.seq FROM inbox_stored AS h
        WHERE h.consumer = ?11 AND h.state IN ('accepted', 'leased') AND h.ordering_key IS NOT NULL AND {selective h.ordering_key = scan.ordering_key}
        ORDER BY h.seq LIMIT 1)
      AND CASE o.state WHEN 'accepted' THEN CASE WHEN o.due_at >= '' THEN coalesce(unixepoch(o.due_at, 'subsec') * 1000000, 0) ELSE o.due_at END <= {now} {or_duplicate o} ELSE o.lease_until < {now} END {and_topic o} {and_in_order o} AND ?7 > 0
    LIMIT +?4
), lanes(seq, since, free) AS MATERIALIZED (
    SELECT o.seq, max(CASE WHEN o.due_at >= '' THEN coalesce(unixepoch(o.due_at, 'subsec') * 1000000, 0) ELSE o.due_at END) OVER upto,
           min(CASE o.state WHEN 'accepted' THEN CASE WHEN o.due_at >= '' THEN coalesce(unixepoch(o.due_at, 'subsec') * 1000000, 0) ELSE o.due_at END <= {now} {or_duplicate o} ELSE o.lease_until < {now} END {and_topic o} {and_in_order o}) OVER upto
    FROM heads CROSS JOIN inbox_stored AS o ON {seq o} IN (
        SELECT r.seq FROM inbox_stored AS r
        WHERE r.consumer = ?11 AND r.state IN ('accepted', 'leased') AND r.ordering_key IS NOT NULL AND {selective r.ordering_key = heads.ordering_key}
        ORDER BY r.seq LIMIT +?5)
    WINDOW upto AS (PARTITION BY +o.ordering_key ORDER BY +o.seq)
), due(seq, since) AS MATERIALIZED (
    SELECT o.seq, o.due_at FROM inbox_stored AS o
    WHERE {by_index o} AND o.consumer = ?11 AND o.state = 'accepted' AND o.ordering_key IS NULL AND o.due_at <= {now} AND o.due_at >= CASE WHEN ?8 > -72057594037927936 THEN ?8 ELSE -9e999 END {and_topic o}
    ORDER BY o.due_at, o.seq LIMIT +?4
), dated(seq, since) AS MATERIALIZED (
    SELECT o.seq, 0 FROM inbox_stored AS o
    WHERE {by_index o} AND o.consumer = ?11 AND o.state = 'accepted' AND o.ordering_key IS NULL AND o.due_at >= ''
      AND coalesce(unixepoch(o.due_at, 'subsec') * 1000000, 0) <= {now} {and_topic o}
    LIMIT +?4
), expired(seq, since) AS MATERIALIZED (
    SELECT o.seq, o.due_at FROM inbox_stored AS o
    WHERE {by_index o} AND ?9 AND o.consumer = ?11 AND o.state = 'leased' AND o.ordering_key IS NULL AND o.lease_until < {now} {and_topic o}
    ORDER BY o.lease_until, o.seq LIMIT +?4
), oldest(seq, since) AS MATERIALIZED (
    SELECT seq, since FROM (
        SELECT seq, since FROM due
        UNION ALL SELECT seq, since FROM dated
        UNION ALL SELECT seq, since FROM expired
        UNION ALL SELECT seq, since FROM lanes WHERE free
    ) ORDER BY since, seq LIMIT +?4
), sized(seq, since, owner, bytes) AS MATERIALIZED (
    SELECT o.seq, oldest.since, o.lease_owner, length(o.payload) + length(CAST(o.metadata AS BLOB))
    FROM oldest CROSS JOIN inbox_stored AS o ON {seq o} = oldest.seq
), picked(seq, owner) AS MATERIALIZED (
    SELECT seq, owner FROM (SELECT seq, owner, sum(bytes) OVER (ORDER BY since, seq ROWS UNBOUNDED PRECEDING) - bytes AS bytes_before FROM sized)
    WHERE bytes_before < ?10
)
UPDATE inbox_stored AS o
SET state = 'leased', attempt = attempt + 1, lease_owner = ?1, lease_token = ?2,
    lease_until = CAST(unixepoch('subsec') * 1000000 AS INTEGER) + ?3,
    due_at = CASE WHEN due_at >= '' THEN coalesce(CAST(unixepoch(due_at, 'subsec') * 1000000 AS INTEGER), 0) ELSE due_at END
WHERE {seq o} IN (SELECT seq FROM picked)
RETURNING (SELECT max(ordering_key) FROM heads), seq, topic, message_id, tenant_id, idempotency_key, ordering_key,
          payload, metadata, content_type, source, occurred_at, due_at, attempt, rejections, lease_until, digest, must_run,
          CASE WHEN attempt > 1 THEN (SELECT 2 - (p.owner LIKE '% (claimed)') FROM picked AS p WHERE p.seq = inbox_stored.seq) END AS lease_expired

-- It needs no write lock, and ignores ?1 and ?2. A due time that another program has written as text
-- counts as due.
-- name: has_claimable_rows
SELECT EXISTS (SELECT ?1, ?2 FROM inbox_stored AS o WHERE {selective o.consumer = ?3} AND o.state = 'accepted' AND o.ordering_key IS NULL AND o.due_at <= {now})
    OR EXISTS (SELECT 1 FROM inbox_stored AS o WHERE {selective o.consumer = ?3} AND o.state = 'accepted' AND o.ordering_key IS NULL AND o.due_at >= '')
    OR (SELECT count(*) >= 32 OR total(free) > 0 FROM (
        SELECT CASE o.state WHEN 'accepted' THEN o.due_at <= {now} OR o.due_at >= '' ELSE o.lease_until < {now} END AS free FROM inbox_stored AS o
        WHERE {selective o.consumer = ?3} AND o.state IN ('accepted', 'leased') AND o.ordering_key IS NOT NULL ORDER BY o.ordering_key, o.seq LIMIT 32));

-- name: release_claims
UPDATE inbox_stored AS o
SET state = 'accepted', lease_token = NULL, lease_owner = NULL, lease_until = NULL,
    attempt = o.attempt - coalesce(g.value ->> 'unused', 0),
    due_at = CASE WHEN g.value ->> 'delay' > 0
                  THEN max(o.due_at, CAST(unixepoch('subsec') * 1000000 AS INTEGER) + (g.value ->> 'delay'))
                  ELSE o.due_at END
{from_leases}
RETURNING seq;

-- name: renew_claims
UPDATE inbox_stored AS o
SET lease_until = CAST(unixepoch('subsec') * 1000000 AS INTEGER) + ?2
{from_leases}
RETURNING seq;

-- name: reject_claims
UPDATE inbox_stored AS o
SET rejections = o.rejections + 1, last_error = g.value ->> 'error',
    state = 'accepted', lease_token = NULL, lease_owner = NULL, lease_until = NULL,
    due_at = CASE WHEN g.value ->> 'delay' > 0
                  THEN max(o.due_at, CAST(unixepoch('subsec') * 1000000 AS INTEGER) + (g.value ->> 'delay'))
                  ELSE o.due_at END
{from_leases}
RETURNING seq;

-- name: count_backlog
SELECT {count_inbox o.consumer = ?2 AND o.state = 'accepted' LIMIT ?1}, {count_inbox o.consumer = ?2 AND o.state = 'leased' LIMIT ?1},
       (SELECT count(*) FROM (SELECT 1 FROM inbox_stored AS o WHERE o.consumer = ?2 AND {selective o.state = 'dead'} AND {failed o}
           AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id
                               AND {same_message o}) LIMIT ?1)),
       CAST({now} - {oldest_inbox ?2} AS INTEGER);
