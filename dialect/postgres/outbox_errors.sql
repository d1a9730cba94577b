-- Statements for the publish errors that do not count as rejections, for PostgreSQL. They need
-- migration 8. Times are microseconds since the Unix epoch.

-- name: available
SELECT {readable outbox_messages_errors};

-- Stores the errors of those rows that are still failing. The first failure is kept, unless the
-- row's attempts have started again.
--
-- Arguments: $1 JSON array of {seq, attempt, error}, in sequence order.
-- name: record
INSERT INTO outbox_messages_errors AS e (seq, attempt, last_error, first_failed_at, last_failed_at)
SELECT k.seq, k.attempt, k.error, now(), now() FROM json_to_recordset($1::text::json) AS k(seq bigint, attempt int, error text)
WHERE NOT {gone} AND {beside_outbox}
ON CONFLICT (seq) DO UPDATE
SET first_failed_at = CASE WHEN excluded.attempt > e.attempt THEN e.first_failed_at ELSE excluded.first_failed_at END,
    attempt = excluded.attempt, last_error = excluded.last_error, last_failed_at = excluded.last_failed_at;

-- Examines the errors with the $1 highest sequence numbers, and returns those whose rows are still
-- failing. It needs no planner settings.
--
-- Columns: sequence number, topic, message ID, error, first failure time, last failure time, current
-- time, and the number of errors examined.
-- name: read
WITH looked AS MATERIALIZED (SELECT * FROM outbox_messages_errors WHERE {beside_outbox} ORDER BY seq DESC LIMIT $1::int)
SELECT k.seq, o.topic, o.message_id, k.last_error, (extract(epoch FROM k.first_failed_at) * 1000000)::bigint,
       (extract(epoch FROM k.last_failed_at) * 1000000)::bigint, (extract(epoch FROM statement_timestamp()) * 1000000)::bigint,
       (SELECT count(*) FROM looked)
FROM looked AS k, LATERAL (
    SELECT m.topic, m.message_id, m.finished_at, m.rejections, m.attempt FROM outbox_messages AS m, {by_index}
    WHERE m.seq BETWEEN k.seq AND k.seq ORDER BY m.seq LIMIT 1) AS o
WHERE {failing};

-- Returns one page of sequence numbers in order, and whether each error is obsolete.
--
-- Arguments: $1 the number after which the page starts, $2 page size.
-- name: sweep
SELECT k.seq, {gone} FROM outbox_messages_errors AS k
WHERE k.seq > $1::bigint AND {beside_outbox} ORDER BY k.seq LIMIT $2::int;

-- Deletes the obsolete errors among the sequence numbers in the JSON array $1.
-- name: purge
DELETE FROM outbox_messages_errors AS k
WHERE k.seq = ANY (ARRAY(SELECT json_array_elements_text($1::text::json)::bigint)) AND {gone} AND {beside_outbox};

-- Whether the error k still describes the row o. A rejection replaces the error, and a requeue resets
-- the row's attempts.
-- part: failing
(o.finished_at IS NULL AND o.rejections = 0 AND o.attempt >= k.attempt)

-- Whether the error k is obsolete. With NOT EXISTS, the server might scan the outbox.
-- part: gone
((SELECT {failing} FROM outbox_messages AS o WHERE o.seq = k.seq) IS NOT TRUE)

-- Whether both tables are in one schema. Otherwise search_path has found the errors of another outbox.
-- part: beside_outbox
(SELECT count(*) = 2 AND count(DISTINCT relnamespace) = 1 FROM pg_catalog.pg_class
 WHERE oid IN (to_regclass('outbox_messages'), to_regclass('outbox_messages_errors')))
