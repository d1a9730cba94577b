-- Statements for stored messages whose lease has expired before their delivery finished. They need
-- migration 8. Unless stated otherwise, $1 is a JSON array of sequence numbers.

-- Counts an expired lease for each row.
-- name: add
INSERT INTO inbox_stored_expiries (seq, leases, first_expired_at, last_expired_at) SELECT g.seq, 1, {now}, {now} FROM {seqs $1}
ON DUPLICATE KEY UPDATE leases = leases + 1, last_expired_at = {now};

-- Returns the sequence number and the count of each row that has a count.
-- name: read
SELECT k.seq, k.leases FROM {given};

-- Stores an error, ends the lease and makes the row due after "delay" microseconds. Only rows whose
-- lease token is still current are affected. As after a nack, the row's failure count grows, but no
-- attempt is counted. A message that has only waited gets neither an error nor a failure.
--
-- Arguments: $1 JSON array of {seq, lease_token, delay, error}.
-- name: back_off
UPDATE {leases} {row inbox_stored}
SET o.state = 'accepted', {unleased}, o.last_error = CASE WHEN NOT {only_waited o} THEN g.error END,
    o.due_at = {now} + g.delay, o.rejections = o.rejections + CASE WHEN {only_waited o} THEN 0 ELSE 1 END
WHERE o.lease_token = g.lease_token;

-- Replaces failing_errors in failures.sql, which saves the console a round trip. It also returns the
-- unfinished messages that have a count, among the newest $5 counts. The rows are unordered, and a
-- message can have two.
-- name: errors
WITH failing AS (
    SELECT consumer, message_id FROM inbox_failures FORCE INDEX (inbox_failures_age)
    WHERE last_failed_at <= {now} - $4 ORDER BY last_failed_at DESC LIMIT $5
), expired AS (
    SELECT seq, leases, first_expired_at, last_expired_at FROM inbox_stored_expiries ORDER BY seq DESC LIMIT $5
)
SELECT 0, o.consumer, o.topic, o.message_id, o.last_error, LEAST(o.first_failed_at, o.last_failed_at), o.last_failed_at
FROM failing AS g STRAIGHT_JOIN inbox_failures AS o FORCE INDEX (PRIMARY) ON o.consumer = g.consumer AND o.message_id = g.message_id
WHERE (LENGTH($1) = 0 OR o.consumer = $1) AND (LENGTH($2) = 0 OR o.topic = $2) AND (LENGTH($3) = 0 OR LOCATE($3, o.last_error) > 0) AND NOT ({taken o.consumer, o.message_id} <=> 'p')
UNION ALL
SELECT 0, {owner o.consumer}, o.topic, o.message_id, {reported_error}, g.first_expired_at, g.last_expired_at
FROM expired AS g {row inbox_stored}
WHERE o.finished_at IS NULL AND {reported_error} IS NOT NULL AND g.last_expired_at <= {now} - $4
  AND (LENGTH($1) = 0 OR {owner o.consumer} = $1) AND (LENGTH($2) = 0 OR o.topic = $2) AND (LENGTH($3) = 0 OR LOCATE($3, {reported_error}) > 0)
  AND NOT ({taken {owner o.consumer}, o.message_id} <=> 'p')
UNION ALL
SELECT 0, '', '', '', NULL, NULL, NULL FROM DUAL WHERE (SELECT COUNT(*) FROM failing) >= $5 OR (SELECT COUNT(*) FROM expired) >= $5;

-- Whether the row {1} holds a broker's message that has never failed.
-- part: only_waited
({1}.last_error IS NULL AND {is_retry_queue {1}.consumer})

-- The error to report for the row o with the count g. The text is that of delivery.ExpiredLeasesError.
-- part: reported_error
CASE WHEN {only_waited o} THEN CONCAT('the lease expired before the delivery finished; the process may have crashed (expired leases: ', g.leases, ')')
     ELSE o.last_error END

-- Returns one page of sequence numbers in order, and whether each count is obsolete.
--
-- Arguments: $1 the number after which the page starts, $2 page size.
-- name: sweep
SELECT k.seq, {gone} FROM inbox_stored_expiries AS k WHERE k.seq > $1 ORDER BY k.seq LIMIT $2;

-- Deletes those of the given counts that are obsolete.
-- name: purge
DELETE k FROM {given} WHERE {gone};

-- Selects the counts k that are listed in $1.
-- part: given
{seqs $1} STRAIGHT_JOIN inbox_stored_expiries AS k FORCE INDEX (PRIMARY) ON k.seq = g.seq

-- Whether the row of the count k is finished or deleted. With NOT EXISTS, the server might scan the table.
-- part: gone
((SELECT s.finished_at IS NULL FROM inbox_stored AS s WHERE s.seq = k.seq) IS NOT TRUE)
