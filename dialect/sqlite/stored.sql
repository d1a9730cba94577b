-- Statements of accepted messages, for SQLite: the queue that the inbox keeps of each consumer. They
-- are those of outbox.sql on another table, with the consumer as the last parameter, and work in the
-- same way; what is said there is not said again. The table names are the defaults; the library puts
-- the configured ones in their place.

-- Takes messages for the consumer, the first half of append: one statement writes one table here.
-- ?2 rows, ?3 consumer.
-- name: ledger
INSERT INTO inbox_messages (state, consumer, message_id, tenant_id, idempotency_key)
SELECT 'a', ?3, g.value ->> 'id', g.value ->> 'tenant', g.value ->> 'key'
FROM json_each(?2) AS g
WHERE ?1 IS NOT NULL
  AND NOT EXISTS (SELECT 1 FROM inbox_stored AS r WHERE r.consumer = {retry_queue ?3} AND r.message_id = g.value ->> 'id')
ORDER BY g.key
ON CONFLICT DO NOTHING
RETURNING message_id;

-- Accepts the messages that ledger has taken and returns each as a JSON array of [seq, '', id, due].
-- ?1 is not used here: it is the lock wait bound elsewhere. ?2 rows, ?3 consumer. A message is new
-- when it is taken and not kept. What is left of an earlier message of the same id, which is dead or
-- forgotten, gives way to the new one.
-- name: append
INSERT INTO inbox_stored (consumer, topic, message_id, tenant_id, idempotency_key, ordering_key,
                          payload, metadata, content_type, source, occurred_at, due_at)
SELECT ?3, g.value ->> 'topic', g.value ->> 'id', g.value ->> 'tenant', g.value ->> 'key', g.value ->> 'ordering',
       unhex(g.value ->> 'payload'), g.value ->> 'metadata', g.value ->> 'type', g.value ->> 'source', g.value ->> 'occurred',
       coalesce(g.value ->> 'due', min(coalesce(g.value ->> 'occurred', 9223372036854775807), CAST(unixepoch('subsec') * 1000000 AS INTEGER)))
FROM json_each(?2) AS g
CROSS JOIN inbox_messages AS m ON m.consumer = ?3 AND m.message_id = g.value ->> 'id' AND m.state = 'a'
WHERE ?1 IS NOT NULL
  AND NOT EXISTS (SELECT 1 FROM inbox_stored AS o
                  WHERE o.consumer = ?3 AND o.message_id = g.value ->> 'id' AND o.state IN ('accepted', 'leased'))
ORDER BY g.key
ON CONFLICT (consumer, message_id) DO UPDATE
SET seq = excluded.seq, topic = excluded.topic, tenant_id = excluded.tenant_id, idempotency_key = excluded.idempotency_key,
    ordering_key = excluded.ordering_key, payload = excluded.payload, metadata = excluded.metadata,
    content_type = excluded.content_type, source = excluded.source, occurred_at = excluded.occurred_at,
    due_at = excluded.due_at, state = 'accepted', attempt = 0, rejections = 0, last_error = NULL, finished_at = NULL
RETURNING json_array(json_array(seq, '', message_id, due_at)), '';

-- Comes before find, with its parameters: a message that a broker delivered to a process which has let
-- its lease run out is nobody's, and is accepted when append tries again.
-- name: before_find
DELETE FROM inbox_messages
WHERE state = 'l' AND lease_until < CAST(unixepoch('subsec') * 1000000 AS INTEGER)
  AND rowid IN (SELECT i.rowid FROM json_each(?1) AS g CROSS JOIN inbox_messages AS i
                ON i.consumer = ?2 AND i.message_id = g.value ->> 'id'
                UNION ALL
                SELECT i.rowid FROM json_each(?1) AS g CROSS JOIN inbox_messages AS i
                ON i.consumer = ?2 AND i.tenant_id = g.value ->> 'tenant' AND i.idempotency_key = g.value ->> 'key');

-- The messages that append collided with. ?1 identities, ?2 consumer. One that a broker delivered has
-- no number and no payload, unless it is in the retry queue.
-- name: find
SELECT g.value ->> 'n', coalesce(o.seq, 0), coalesce(o.topic, ''), m.message_id, m.tenant_id, m.idempotency_key, o.ordering_key,
       o.payload, coalesce(o.metadata, '{}'), o.content_type, o.source, o.occurred_at, coalesce(o.due_at, m.recorded_at)
FROM json_each(?1) AS g
CROSS JOIN inbox_messages AS m ON m.rowid = coalesce(
    (SELECT i.rowid FROM inbox_messages AS i WHERE i.consumer = ?2 AND i.message_id = g.value ->> 'id'),
    (SELECT i.rowid FROM inbox_messages AS i
     WHERE i.consumer = ?2 AND i.tenant_id = g.value ->> 'tenant' AND i.idempotency_key = g.value ->> 'key'))
LEFT JOIN inbox_stored AS o ON o.consumer = m.consumer AND o.message_id = m.message_id AND o.state <> 'dead'
UNION ALL
SELECT g.value ->> 'n', o.seq, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       o.payload, o.metadata, o.content_type, o.source, o.occurred_at, o.due_at
FROM json_each(?1) AS g CROSS JOIN inbox_stored AS o ON o.consumer = {retry_queue ?2} AND o.message_id = g.value ->> 'id'
WHERE NOT EXISTS (SELECT 1 FROM inbox_messages AS i WHERE i.consumer = ?2 AND i.message_id = o.message_id)
  AND NOT EXISTS (SELECT 1 FROM inbox_messages AS i
                  WHERE i.consumer = ?2 AND i.tenant_id = g.value ->> 'tenant' AND i.idempotency_key = g.value ->> 'key');

-- Adds the condition that no earlier row with the ordering key of the row {1} is unfinished in the consumer's other queue.
-- Accepted messages and a broker's messages thus form one queue per key.
-- part: and_in_order
AND NOT EXISTS (SELECT 1 FROM inbox_stored AS e
                WHERE e.consumer = {other_queue ?11} AND e.state IN ('accepted', 'leased') AND e.ordering_key IS NOT NULL
                  AND e.ordering_key = {1}.ordering_key AND e.seq < {1}.seq)

-- Makes the retry {1} due if the inbox has its id. It is then skipped as a duplicate, and no longer blocks its ordering key.
-- The limit on claims restores the backoff if the subscriber nacks it.
-- part: or_duplicate
OR ({1}.attempt <= {1}.rejections AND {is_retry_queue ?11} AND coalesce(
    (SELECT m.state IN ('p', 'a') FROM inbox_messages AS m WHERE m.consumer = {owner ?11} AND m.message_id = {1}.message_id), false))

-- Adds the topic filter in ?12 to a condition on the row {1}. It is never NULL, which aggregates would skip.
-- part: and_topic
AND ((?12 = '' OR {1}.topic = ?12 OR {any_topic {1}}) IS TRUE)

-- Leases the oldest due rows of a consumer. Parameters as in outbox.sql, then ?11 consumer, ?12 topic or '' for all topics.
-- A row that fails the topic filter blocks the later rows of its ordering key.
-- name: claim_bounded
WITH RECURSIVE clock(now) AS MATERIALIZED (
    SELECT CAST(unixepoch('subsec') * 1000000 AS INTEGER)
), scan(ordering_key) AS (
    SELECT min(ordering_key) FROM inbox_stored
    WHERE consumer = ?11 AND state IN ('accepted', 'leased') AND ordering_key IS NOT NULL AND ordering_key >= ?6 AND (ordering_key > ?6 OR ?6 = '')
    UNION ALL
    SELECT (SELECT min(o.ordering_key) FROM inbox_stored AS o
            WHERE o.consumer = ?11 AND o.state IN ('accepted', 'leased') AND o.ordering_key IS NOT NULL AND o.ordering_key > scan.ordering_key)
    FROM scan WHERE scan.ordering_key IS NOT NULL
), heads(seq, ordering_key) AS MATERIALIZED (
    SELECT o.seq, o.ordering_key
    FROM scan CROSS JOIN inbox_stored AS o ON o.seq = (
        SELECT h.seq FROM inbox_stored AS h
        WHERE h.consumer = ?11 AND h.state IN ('accepted', 'leased') AND h.ordering_key IS NOT NULL AND h.ordering_key = scan.ordering_key
        ORDER BY h.seq LIMIT 1)
    CROSS JOIN clock
    WHERE CASE o.state WHEN 'accepted' THEN CASE WHEN o.due_at >= '' THEN coalesce(unixepoch(o.due_at, 'subsec') * 1000000, 0) ELSE o.due_at END <= clock.now {or_duplicate o} ELSE o.lease_until < clock.now END {and_topic o} {and_in_order o} AND ?7 > 0
    LIMIT ?4
), lanes(seq, since, free) AS MATERIALIZED (
    SELECT o.seq, max(CASE WHEN o.due_at >= '' THEN coalesce(unixepoch(o.due_at, 'subsec') * 1000000, 0) ELSE o.due_at END) OVER upto,
           min(CASE o.state WHEN 'accepted' THEN CASE WHEN o.due_at >= '' THEN coalesce(unixepoch(o.due_at, 'subsec') * 1000000, 0) ELSE o.due_at END <= clock.now {or_duplicate o} ELSE o.lease_until < clock.now END {and_topic o} {and_in_order o}) OVER upto
    FROM heads CROSS JOIN inbox_stored AS o ON o.seq IN (
        SELECT r.seq FROM inbox_stored AS r
        WHERE r.consumer = ?11 AND r.state IN ('accepted', 'leased') AND r.ordering_key IS NOT NULL AND r.ordering_key = heads.ordering_key
        ORDER BY r.seq LIMIT ?5)
    CROSS JOIN clock
    WINDOW upto AS (PARTITION BY o.ordering_key ORDER BY o.seq)
), due(seq, since) AS MATERIALIZED (
    SELECT o.seq, o.due_at FROM clock CROSS JOIN inbox_stored AS o
    WHERE o.consumer = ?11 AND o.state = 'accepted' AND o.ordering_key IS NULL AND o.due_at <= clock.now AND o.due_at >= CASE WHEN ?8 > -72057594037927936 THEN ?8 ELSE -9e999 END {and_topic o}
    ORDER BY o.due_at, o.seq LIMIT ?4
), dated(seq, since) AS MATERIALIZED (
    SELECT o.seq, 0 FROM clock CROSS JOIN inbox_stored AS o
    WHERE o.consumer = ?11 AND o.state = 'accepted' AND o.ordering_key IS NULL AND o.due_at >= ''
      AND coalesce(unixepoch(o.due_at, 'subsec') * 1000000, 0) <= clock.now {and_topic o}
    LIMIT ?4
), expired(seq, since) AS MATERIALIZED (
    SELECT o.seq, o.due_at FROM clock CROSS JOIN inbox_stored AS o
    WHERE ?9 AND o.consumer = ?11 AND o.state = 'leased' AND o.ordering_key IS NULL AND o.lease_until < clock.now {and_topic o}
    ORDER BY o.lease_until, o.seq LIMIT ?4
), oldest(seq, since) AS MATERIALIZED (
    SELECT seq, since FROM (
        SELECT seq, since FROM due
        UNION ALL SELECT seq, since FROM dated
        UNION ALL SELECT seq, since FROM expired
        UNION ALL SELECT seq, since FROM lanes WHERE free
    ) ORDER BY since, seq LIMIT ?4
), sized(seq, since, bytes) AS MATERIALIZED (
    SELECT o.seq, oldest.since, length(o.payload) + length(CAST(o.metadata AS BLOB))
    FROM oldest CROSS JOIN inbox_stored AS o ON o.seq = oldest.seq
), picked(seq) AS MATERIALIZED (
    SELECT seq FROM (SELECT seq, sum(bytes) OVER (ORDER BY since, seq ROWS UNBOUNDED PRECEDING) - bytes AS bytes_before FROM sized)
    WHERE bytes_before < ?10
)
UPDATE inbox_stored
SET state = 'leased', attempt = attempt + 1, lease_owner = ?1, receipt = ?2,
    lease_until = CAST(unixepoch('subsec') * 1000000 AS INTEGER) + ?3,
    due_at = CASE WHEN due_at >= '' THEN coalesce(CAST(unixepoch(due_at, 'subsec') * 1000000 AS INTEGER), 0) ELSE due_at END
WHERE seq IN (SELECT seq FROM picked)
RETURNING (SELECT max(ordering_key) FROM heads), seq, topic, message_id, tenant_id, idempotency_key, ordering_key,
          payload, metadata, content_type, source, occurred_at, due_at, attempt, rejections, lease_until;

-- Gives rows back, due at once where they stand in the order or after a delay. ?1 leases. Each of the
-- statements below returns the numbers of the rows that it changed: those whose receipt was the current one.
-- name: release
UPDATE inbox_stored AS o
SET state = 'accepted', receipt = NULL, lease_owner = NULL, lease_until = NULL,
    due_at = CASE WHEN g.value ->> 'delay' > 0
                  THEN max(o.due_at, CAST(unixepoch('subsec') * 1000000 AS INTEGER) + (g.value ->> 'delay'))
                  ELSE o.due_at END
FROM json_each(?1) AS g
WHERE o.seq = g.value ->> 'seq' AND o.receipt = g.value ->> 'receipt' AND o.state = 'leased'
RETURNING seq;

-- Extends leases. ?1 leases, ?2 lease from now on.
-- name: renew
UPDATE inbox_stored AS o
SET lease_until = CAST(unixepoch('subsec') * 1000000 AS INTEGER) + ?2
FROM json_each(?1) AS g
WHERE o.seq = g.value ->> 'seq' AND o.receipt = g.value ->> 'receipt' AND o.state = 'leased'
RETURNING seq;

-- Counts a delivery that was nacked, and makes the row due again after its delay. No number of them
-- makes it dead here: the attempts are counted around the handler. ?1 leases.
-- name: reject
UPDATE inbox_stored AS o
SET rejections = o.rejections + 1, last_error = g.value ->> 'error',
    state = 'accepted', receipt = NULL, lease_owner = NULL, lease_until = NULL,
    due_at = CASE WHEN g.value ->> 'delay' > 0
                  THEN max(o.due_at, CAST(unixepoch('subsec') * 1000000 AS INTEGER) + (g.value ->> 'delay'))
                  ELSE o.due_at END
FROM json_each(?1) AS g
WHERE o.seq = g.value ->> 'seq' AND o.receipt = g.value ->> 'receipt' AND o.state = 'leased'
RETURNING seq;

-- How many rows of a consumer wait, are leased and are dead, and the age of the oldest one that is
-- due. ?1 rows to count at most, ?2 consumer.
-- name: stats
WITH free AS MATERIALIZED (
    SELECT due_at FROM inbox_stored
    WHERE consumer = ?2 AND state = 'accepted' AND ordering_key IS NULL ORDER BY due_at, seq LIMIT ?1
), keyed AS MATERIALIZED (
    SELECT state, due_at FROM inbox_stored
    WHERE consumer = ?2 AND state IN ('accepted', 'leased') AND ordering_key IS NOT NULL ORDER BY ordering_key, seq LIMIT ?1
)
SELECT (SELECT count(*) FROM free) + (SELECT count(*) FROM keyed WHERE state = 'accepted'),
       (SELECT count(*) FROM (SELECT 1 FROM inbox_stored WHERE consumer = ?2 AND state = 'leased' AND ordering_key IS NULL LIMIT ?1))
           + (SELECT count(*) FROM keyed WHERE state = 'leased'),
       (SELECT count(*) FROM (SELECT 1 FROM inbox_stored AS o WHERE o.consumer = ?2 AND o.state = 'dead'
           AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id) LIMIT ?1)),
       (SELECT max(0, CAST(unixepoch('subsec') * 1000000 - min(due_at) AS INTEGER)) FROM (
           SELECT min(due_at) AS due_at FROM free WHERE due_at < ''
           UNION ALL SELECT min(due_at) FROM keyed WHERE state = 'accepted' AND due_at < ''));
