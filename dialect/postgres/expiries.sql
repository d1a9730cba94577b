-- Statements for stored messages whose lease has expired before their delivery finished. They need
-- migration 8. Unless stated otherwise, $1 is a JSON array of sequence numbers.

-- Counts an expired lease for each row.
-- name: add
INSERT INTO inbox_stored_expiries AS k (seq, leases, first_expired_at, last_expired_at)
SELECT g::bigint, 1, now(), now() FROM json_array_elements_text($1::text::json) AS g WHERE {beside_inbox}
ON CONFLICT (seq) DO UPDATE SET leases = k.leases + 1, last_expired_at = now();

-- Returns the sequence number and the count of each row that has a count.
-- name: read
SELECT k.seq, k.leases FROM inbox_stored_expiries AS k WHERE {given};

-- Stores an error, ends the lease and makes the row due after "delay" microseconds. Only rows whose
-- lease token is still current are affected. As after a nack, the row's failure count grows, but no
-- attempt is counted. A message that has only waited gets neither an error nor a failure.
--
-- Arguments: $1 JSON array of {seq, lease_token, delay, error}.
-- name: back_off
WITH g AS MATERIALIZED (
    SELECT * FROM json_to_recordset($1::text::json) AS l(seq bigint, lease_token text, delay bigint, error text)
)
UPDATE inbox_stored AS o
SET state = 'accepted', lease_token = NULL, lease_owner = NULL, lease_until = NULL, last_error = CASE WHEN NOT {only_waited o} THEN g.error END,
    due_at = now() + g.delay * interval '1 microsecond', rejections = o.rejections + CASE WHEN {only_waited o} THEN 0 ELSE 1 END
FROM g
WHERE o.seq = ANY (ARRAY(SELECT seq FROM g)) AND o.seq = g.seq AND o.lease_token = g.lease_token;

-- Replaces failing_errors in failures.sql, which saves the console a round trip. It also returns the
-- unfinished messages that have a count, among the newest $5 counts. The rows are unordered, and a
-- message can have two.
-- name: errors
WITH failing AS MATERIALIZED (
    SELECT consumer, topic, message_id, last_error, first_failed_at, last_failed_at FROM inbox_failures
    WHERE last_failed_at <= now() - $4::bigint * interval '1 microsecond' ORDER BY last_failed_at DESC LIMIT $5::int
), expired AS MATERIALIZED (
    SELECT seq, leases, first_expired_at, last_expired_at FROM inbox_stored_expiries WHERE {beside_inbox} ORDER BY seq DESC LIMIT $5::int
)
SELECT 0::bigint, o.consumer, o.topic, o.message_id, o.last_error, (extract(epoch FROM least(o.first_failed_at, o.last_failed_at)) * 1000000)::bigint, (extract(epoch FROM o.last_failed_at) * 1000000)::bigint
FROM failing AS o
WHERE ($1::text = '' OR o.consumer = $1::text) AND ($2::text = '' OR o.topic = $2::text) AND ($3::text = '' OR strpos(o.last_error, $3::text) > 0)
  AND NOT EXISTS (SELECT FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id AND (m.state = 'p') IS TRUE OFFSET 0)
UNION ALL
SELECT 0::bigint, o.consumer, o.topic, o.message_id, o.last_error,
       (extract(epoch FROM k.first_expired_at) * 1000000)::bigint, (extract(epoch FROM k.last_expired_at) * 1000000)::bigint
FROM expired AS k CROSS JOIN LATERAL (
    SELECT {owner s.consumer} AS consumer, s.topic, s.message_id, {reported_error} AS last_error, s.finished_at FROM inbox_stored AS s WHERE s.seq = k.seq OFFSET 0) AS o
WHERE o.finished_at IS NULL AND o.last_error IS NOT NULL AND k.last_expired_at <= now() - $4::bigint * interval '1 microsecond'
  AND ($1::text = '' OR o.consumer = $1::text) AND ($2::text = '' OR o.topic = $2::text) AND ($3::text = '' OR strpos(o.last_error, $3::text) > 0)
  AND NOT EXISTS (SELECT FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id AND (m.state = 'p') IS TRUE OFFSET 0)
UNION ALL
SELECT 0, '', '', '', NULL, NULL, NULL WHERE (SELECT count(*) FROM failing) >= $5::int OR (SELECT count(*) FROM expired) >= $5::int;

-- Whether the row {1} holds a broker's message that has never failed.
-- part: only_waited
({1}.last_error IS NULL AND {is_retry_queue {1}.consumer})

-- The error to report for the row s with the count k. The text is that of delivery.ExpiredLeasesError.
-- part: reported_error
CASE WHEN {only_waited s} THEN 'the lease expired before the delivery finished; the process may have crashed (expired leases: ' || k.leases || ')'
     ELSE s.last_error END

-- Returns one page of sequence numbers in order, and whether each count is obsolete.
--
-- Arguments: $1 the number after which the page starts, $2 page size.
-- name: sweep
SELECT k.seq, {gone} FROM inbox_stored_expiries AS k
WHERE k.seq > $1::bigint AND {beside_inbox} ORDER BY k.seq LIMIT $2::int;

-- Deletes those of the given counts that are obsolete.
-- name: purge
DELETE FROM inbox_stored_expiries WHERE seq = ANY (ARRAY(
    SELECT k.seq FROM inbox_stored_expiries AS k WHERE {given} AND {gone} FOR UPDATE SKIP LOCKED));

-- Selects the counts k that are listed in $1.
-- part: given
k.seq = ANY (ARRAY(SELECT json_array_elements_text($1::text::json)::bigint)) AND {beside_inbox}

-- Whether the row of the count k is finished or deleted. With NOT EXISTS, the server might scan the table.
-- part: gone
((SELECT s.finished_at IS NULL FROM inbox_stored AS s WHERE s.seq = k.seq) IS NOT TRUE)

-- Whether both tables are in one schema. Otherwise search_path has found the counts of another inbox.
-- part: beside_inbox
(SELECT count(*) = 2 AND count(DISTINCT relnamespace) = 1 FROM pg_catalog.pg_class
 WHERE oid IN (to_regclass('inbox_stored'), to_regclass('inbox_stored_expiries')))

-- Reports whether the table can be read.
-- name: available
SELECT {readable inbox_stored_expiries};
