-- Statements for stored messages whose lease has expired before their delivery finished. They need
-- migration 8. Unless stated otherwise, ?1 is a JSON array of sequence numbers.

-- Counts an expired lease for each row.
-- name: add
INSERT INTO inbox_stored_expiries (seq, leases, first_expired_at, last_expired_at) SELECT value, 1, {now}, {now} FROM json_each(?1) WHERE true
ON CONFLICT (seq) DO UPDATE SET leases = leases + 1, last_expired_at = excluded.last_expired_at;

-- Returns the sequence number and the count of each row that has a count.
-- name: read
SELECT k.seq, k.leases FROM inbox_stored_expiries AS k WHERE {given};

-- Stores an error, ends the lease and makes the row due after "delay" microseconds. Only rows whose
-- lease token is still current are affected. As after a nack, the row's failure count grows, but no
-- attempt is counted. A message that has only waited gets neither an error nor a failure.
--
-- Arguments: ?1 JSON array of {seq, lease_token, delay, error}.
-- name: back_off
UPDATE inbox_stored AS o
SET state = 'accepted', lease_token = NULL, lease_owner = NULL, lease_until = NULL, last_error = CASE WHEN NOT {only_waited o} THEN g.value ->> 'error' END,
    due_at = {now} + (g.value ->> 'delay'), rejections = o.rejections + CASE WHEN {only_waited o} THEN 0 ELSE 1 END
{from_leases};

-- Replaces failing_errors in failures.sql, which saves the console a round trip. It also returns the
-- unfinished messages that have a count, among the newest ?5 counts. The rows are unordered, and a
-- message can have two.
-- name: errors
WITH failing AS MATERIALIZED (
    SELECT consumer, topic, message_id, last_error, first_failed_at, last_failed_at FROM inbox_failures
    WHERE last_failed_at <= CAST(unixepoch('subsec') * 1000000 AS INTEGER) - ?4 ORDER BY last_failed_at DESC LIMIT ?5
), expired AS MATERIALIZED (
    SELECT seq, leases, first_expired_at, last_expired_at FROM inbox_stored_expiries ORDER BY seq DESC LIMIT ?5
), stored AS MATERIALIZED (
    SELECT {owner s.consumer} AS consumer, s.topic, s.message_id, {reported_error} AS last_error, s.finished_at, k.first_expired_at, k.last_expired_at
    FROM expired AS k CROSS JOIN inbox_stored AS s WHERE {seq s} = k.seq
)
SELECT 0, o.consumer, o.topic, o.message_id, o.last_error, min(o.first_failed_at, o.last_failed_at), o.last_failed_at
FROM failing AS o
WHERE (?1 = '' OR o.consumer = ?1) AND (?2 = '' OR o.topic = ?2) AND (?3 = '' OR instr(o.last_error, ?3) > 0)
  AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id AND m.state = 'p')
UNION ALL
SELECT 0, o.consumer, o.topic, o.message_id, o.last_error, o.first_expired_at, o.last_expired_at
FROM stored AS o
WHERE o.finished_at IS NULL AND o.last_error IS NOT NULL AND o.last_expired_at <= {now} - ?4
  AND (?1 = '' OR o.consumer = ?1) AND (?2 = '' OR o.topic = ?2) AND (?3 = '' OR instr(o.last_error, ?3) > 0)
  AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id AND m.state = 'p')
UNION ALL
SELECT 0, '', '', '', NULL, NULL, NULL WHERE (SELECT count(*) FROM failing) >= ?5 OR (SELECT count(*) FROM expired) >= ?5;

-- Whether the row {1} holds a broker's message that has never failed.
-- part: only_waited
({1}.last_error IS NULL AND {is_retry_queue {1}.consumer})

-- The error to report for the row s with the count k. The text is that of delivery.ExpiredLeasesError.
-- part: reported_error
CASE WHEN {only_waited s} THEN 'the lease expired before the delivery finished; the process may have crashed (expired leases: ' || k.leases || ')'
     ELSE s.last_error END

-- Returns one page of sequence numbers in order, and whether each count is obsolete.
--
-- Arguments: ?1 the number after which the page starts, ?2 page size.
-- name: sweep
SELECT k.seq, {gone} FROM inbox_stored_expiries AS k WHERE k.seq > ?1 ORDER BY k.seq LIMIT ?2;

-- Deletes those of the given counts that are obsolete.
-- name: purge
DELETE FROM inbox_stored_expiries AS k WHERE {given} AND {gone};

-- Selects the counts k that are listed in ?1.
-- part: given
{seq k} IN (SELECT value FROM json_each(?1))

-- Whether the row of the count k is finished or deleted. With NOT EXISTS, the server might scan the table.
-- part: gone
((SELECT s.finished_at IS NULL FROM inbox_stored AS s WHERE s.seq = k.seq) IS NOT TRUE)
