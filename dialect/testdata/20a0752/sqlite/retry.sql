-- Statements of failed messages that wait for their next try, for SQLite. They stand among the accepted messages, in a
-- queue of their own beside that of their consumer, and without a row in inbox_messages: so a new delivery of the same
-- message is handled at once, and the copy is skipped when it is due. The table names are the defaults; the library puts
-- the configured ones in their place.

-- Keeps a message until it is due. Of one that waits already the last copy counts, at the old place in its
-- ordering key; one that is being tried stays so. ?1 queue, ?2 message id, ?3 topic, ?4 payload, ?5 metadata, ?6 error, ?7 failed deliveries, ?8 tenant,
-- ?9 idempotency key or NULL, ?10 ordering key or NULL, ?11 pause in microseconds, ?12 content type or NULL, ?13 source or NULL,
-- ?14 when it happened, in microseconds since 1970, or NULL.
-- name: postpone
INSERT INTO inbox_stored (consumer, message_id, topic, payload, metadata, last_error, rejections, tenant_id, idempotency_key,
                          ordering_key, due_at, content_type, source, occurred_at)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, CAST(unixepoch('subsec') * 1000000 AS INTEGER) + ?11, ?12, ?13, ?14)
ON CONFLICT (consumer, message_id) DO UPDATE
SET topic = excluded.topic, payload = excluded.payload, metadata = excluded.metadata, last_error = excluded.last_error,
    rejections = excluded.rejections, tenant_id = excluded.tenant_id, idempotency_key = excluded.idempotency_key,
    ordering_key = excluded.ordering_key, due_at = excluded.due_at, content_type = excluded.content_type, source = excluded.source,
    occurred_at = excluded.occurred_at;

-- Makes a message wait again that is held under a receipt, and returns its number. ?1 number, ?2 receipt, ?3 error,
-- ?4 failed deliveries, ?5 pause in microseconds.
-- name: postpone_again
UPDATE inbox_stored
SET state = 'accepted', receipt = NULL, lease_owner = NULL, lease_until = NULL, last_error = ?3, rejections = ?4,
    due_at = CAST(unixepoch('subsec') * 1000000 AS INTEGER) + ?5
WHERE seq = ?1 AND receipt = ?2 AND state = 'leased'
RETURNING seq;

-- The first message of an ordering key that waits. ?1 queue, ?2 ordering key.
-- name: postponed
SELECT message_id FROM inbox_stored
WHERE consumer = ?1 AND ordering_key = ?2 AND ordering_key IS NOT NULL AND state IN ('accepted', 'leased')
ORDER BY seq LIMIT 1;

-- Puts a message behind those of its ordering key that wait. One that is there already keeps its due time. ?1 queue,
-- ?2 message id, ?3 topic, ?4 payload, ?5 metadata, ?6 tenant, ?7 idempotency key or NULL, ?8 ordering key.
-- name: behind
INSERT INTO inbox_stored (consumer, message_id, topic, payload, metadata, tenant_id, idempotency_key, ordering_key, due_at)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, CAST(unixepoch('subsec') * 1000000 AS INTEGER))
ON CONFLICT (consumer, message_id) DO UPDATE
SET payload = excluded.payload, metadata = excluded.metadata;

-- Deletes messages that have had their next try. ?1 JSON array of {seq, receipt}.
-- name: retried
DELETE FROM inbox_stored
WHERE state = 'leased' AND (seq, receipt) IN (SELECT g.value ->> 'seq', g.value ->> 'receipt' FROM json_each(?1) AS g);

-- Deletes the copy of a message that waits no longer. ?1 queue, ?2 message id.
-- name: unpostpone
DELETE FROM inbox_stored WHERE consumer = ?1 AND message_id = ?2;

-- Deletes the copies of messages that were handled, now that nothing else says that they were. ?1 JSON array of {consumer, id}, ?2 what
-- the names of the queues end with.
-- name: purge_waiting
DELETE FROM inbox_stored
WHERE (consumer, message_id) IN (SELECT (g.value ->> 'consumer') || ?2, g.value ->> 'id' FROM json_each(?1) AS g);

-- Says of a message that was made dead what its row said before. ?1 consumer, ?2 message id, ?3 content type or NULL, ?4 source or
-- NULL, ?5 when it happened, in microseconds since 1970, or NULL.
-- name: describe_dead
UPDATE inbox_stored SET content_type = ?3, source = ?4, occurred_at = ?5 WHERE consumer = ?1 AND message_id = ?2 AND state = 'dead';

-- Failed messages that wait for their next try, and those behind them, in order of their numbers, and not those that were handled meanwhile. One with an
-- ordering key that was accepted waits in its consumer's own queue. ?1 what the names of the other queues end with, ?2 consumer
-- or '', ?3 topic or '', ?4 part of the error or '', ?5 age in microseconds of the last failure, ?6 number after which, ?7 rows
-- at most, ?8 whether with payload.
-- name: list_postponed
SELECT o.seq, o.own, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       CASE WHEN ?8 THEN o.payload END, o.metadata, o.content_type, o.source, o.due_at, o.rejections, coalesce(o.last_error, ''), f.last_failed_at
FROM (SELECT *, CASE WHEN substr(consumer, -length(?1)) = ?1 THEN substr(consumer, 1, length(consumer) - length(?1)) ELSE consumer END AS own
      FROM inbox_stored
      WHERE state IN ('accepted', 'leased') AND (last_error IS NOT NULL OR substr(consumer, -length(?1)) = ?1) AND seq > ?6) AS o
LEFT JOIN inbox_failures AS f ON f.consumer = o.own AND f.message_id = o.message_id
WHERE (?2 = '' OR o.own = ?2) AND (?3 = '' OR o.topic = ?3) AND (?4 = '' OR instr(o.last_error, ?4) > 0)
  AND (?5 = 0 OR f.last_failed_at <= CAST(unixepoch('subsec') * 1000000 AS INTEGER) - ?5)
  AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = o.own AND m.message_id = o.message_id AND m.state = 'p')
ORDER BY o.seq LIMIT ?7;

-- Makes such messages due, and returns their queues. ?1 JSON array of numbers.
-- name: retry_now
UPDATE inbox_stored SET due_at = CAST(unixepoch('subsec') * 1000000 AS INTEGER)
WHERE seq IN (SELECT g.value FROM json_each(?1) AS g) AND state = 'accepted' AND last_error IS NOT NULL AND due_at > CAST(unixepoch('subsec') * 1000000 AS INTEGER)
RETURNING consumer;

-- Takes such a message out, so that it can be made dead, unless it is being tried. ?1 number, ?2 what the names of the queues end with.
-- name: give_up
DELETE FROM inbox_stored
WHERE seq = ?1 AND (state = 'accepted' OR state = 'leased' AND lease_until < CAST(unixepoch('subsec') * 1000000 AS INTEGER))
  AND (last_error IS NOT NULL OR substr(consumer, -length(?2)) = ?2)
RETURNING consumer, topic, message_id, tenant_id, coalesce(idempotency_key, ''), payload, metadata, rejections, coalesce(last_error, ''),
    content_type, source, occurred_at;
