-- Statements of package operator, which lists, finds and edits inbox messages, for MySQL and MariaDB.
-- The contracts are in ../postgres/inbox_operator.sql.

-- A consumer with few records is read by its name, and everything else by time.
-- name: list_failures
SELECT LENGTH($1) > 0 AND (SELECT 1 FROM inbox_failures FORCE INDEX (PRIMARY) WHERE consumer = $1 LIMIT 1000, 1) IS NULL INTO @inbox_few;
({failing PRIMARY} AND @inbox_few ORDER BY f.last_failed_at DESC, f.attempts DESC LIMIT $5)
UNION ALL
({failing inbox_failures_age} AND NOT @inbox_few ORDER BY f.last_failed_at DESC LIMIT $5)
ORDER BY last_failed_at DESC, attempts DESC;

-- The rows that match the filters of list_failures, read from the index {1}.
-- part: failing
SELECT f.consumer, f.message_id, f.topic, f.attempts, f.last_error, f.first_failed_at, f.last_failed_at
FROM inbox_failures AS f FORCE INDEX ({1})
WHERE (LENGTH($1) = 0 OR f.consumer = $1) AND (LENGTH($2) = 0 OR f.topic = $2) AND (LENGTH($3) = 0 OR LOCATE($3, f.last_error) > 0)
  AND f.last_failed_at <= {now} - $4
  AND (SELECT m.state = 'p' AND (SELECT 1 FROM inbox_stored AS o FORCE INDEX (inbox_stored_id)
                                 WHERE o.consumer = {retry_queue m.consumer} AND o.message_id = m.message_id AND NOT ({same_message o}) LIMIT 1) IS NULL
       FROM inbox_messages AS m WHERE (m.consumer, m.message_id) = (f.consumer, f.message_id)) IS NOT TRUE

-- It merges one page of each consumer. k.stop is the first row after that page, or NULL.
-- name: list_dead
{whole} {select_deep} {dead_columns}
FROM (SELECT o.seq
      FROM (SELECT DISTINCT k.*, (SELECT o.seq FROM {after_cursor} AND {dead_fits} LIMIT $6, 1) AS stop
            FROM (SELECT consumer, 'dead' AS state, $5 AS after_seq FROM {queues} WHERE LENGTH($1) = 0
                  UNION ALL SELECT CAST($1 AS BINARY), 'dead', $5 FROM DUAL WHERE LENGTH($1) > 0) AS k) AS k
      STRAIGHT_JOIN {after_cursor} AND o.seq < COALESCE(k.stop, 9223372036854775807) AND {dead_fits}
      {ranged NULL} ORDER BY seq LIMIT $6) AS g
{row inbox_stored}
ORDER BY o.seq;

-- part: dead_columns
o.seq, o.consumer, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       CASE WHEN $7 THEN o.payload END, o.metadata, o.content_type, o.source, o.occurred_at, o.rejections, o.last_error, o.finished_at

-- Whether the dead row o matches the arguments $2 to $4 and $8 of list_dead, and has no inbox row.
-- part: dead_fits
(LENGTH($2) = 0 OR o.topic = $2) AND (LENGTH($3) = 0 OR LOCATE($3, o.last_error) > 0) AND o.finished_at <= {now} - $4
  AND (LENGTH($8) = 0 OR o.tenant_id = $8)
  AND (SELECT {same_message o} FROM inbox_messages AS m WHERE (m.consumer, m.message_id) = (o.consumer, o.message_id)) IS NOT TRUE

-- It merges one page of each queue and state. k.stop is the first row after that page, or NULL.
--   - If the $7 rows after $6 all match, they are the result, and no queue is searched.
--   - A main queue with at most 1,000 failed rows (k.few) is read from the index of those rows, which is
--     not in sequence order. In any other main queue, a page passes over the rows that have not failed.
-- name: list_retrying
{whole} WITH near AS (
    SELECT o.seq FROM (SELECT seq FROM inbox_stored FORCE INDEX (PRIMARY) WHERE seq > $6 ORDER BY seq LIMIT $7) AS g {row inbox_stored}
    WHERE o.state IN ('accepted', 'leased') AND (LENGTH($2) = 0 OR {owner o.consumer} = $2) AND {retrying}
), wanted AS (
    SELECT DISTINCT k.*, $6 AS after_seq, IF({is_retry_queue k.consumer}, false, (SELECT 1 FROM {failed} LIMIT 1000, 1) IS NULL) AS few
    FROM (SELECT k.consumer, s.state FROM {queues} JOIN (SELECT 'accepted' AS state UNION ALL SELECT 'leased') AS s
          WHERE (LENGTH($2) = 0 OR {owner k.consumer} = $2) AND (SELECT COUNT(*) FROM near) < $7) AS k
)
{select_deep} o.seq, {owner o.consumer}, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       CASE WHEN $8 THEN o.payload END, o.metadata, o.content_type, o.source, o.due_at, o.rejections, COALESCE(o.last_error, ''), {last_failure}
FROM (SELECT seq FROM near
      UNION
      SELECT o.seq FROM wanted AS k STRAIGHT_JOIN {failed} AND o.seq > k.after_seq AND {retrying} WHERE k.few
      UNION
      SELECT o.seq FROM (SELECT DISTINCT k.*, (SELECT o.seq FROM {after_cursor} AND {retrying} LIMIT $7, 1) AS stop
                         FROM wanted AS k WHERE NOT k.few) AS k
      STRAIGHT_JOIN {after_cursor} AND o.seq < COALESCE(k.stop, 9223372036854775807) AND {retrying}
      ORDER BY seq LIMIT $7) AS g
{row inbox_stored}
ORDER BY o.seq;

-- A FROM clause for the failed rows o of the queue k.consumer that are in the state k.state.
-- part: failed
{in_state inbox_stored_failed} AND o.last_error >= a.nothing

-- The time of the last failure of the row o, or NULL.
-- part: last_failure
(SELECT f.last_failed_at FROM inbox_failures AS f FORCE INDEX (PRIMARY) WHERE f.consumer = {owner o.consumer} AND f.message_id = o.message_id)

-- Whether list_retrying returns the unfinished row o, if it selects the row's consumer.
-- part: retrying
(LENGTH(o.last_error) >= 0 OR {is_retry_queue o.consumer}) AND (LENGTH($9) = 0 OR o.tenant_id = $9)
    AND (LENGTH($3) = 0 OR o.topic = $3) AND (LENGTH($4) = 0 OR LOCATE($4, o.last_error) > 0) AND ($5 = 0 OR {last_failure} <= {now} - $5)
    AND (SELECT IF({is_retry_queue o.consumer}, m.state IN ('p', 'a') AND {same_message o}, m.state = 'p')
         FROM inbox_messages AS m WHERE (m.consumer, m.message_id) = ({owner o.consumer}, o.message_id)) IS NOT TRUE

-- Whether the row o is a retrying message that is not yet due.
-- part: early
o.state = 'accepted' AND o.last_error IS NOT NULL AND o.due_at > {now}

-- name: retry_now
SELECT o.consumer FROM {seqs $1} {row inbox_stored} WHERE {early} {lock o};
UPDATE {seqs $1} {row inbox_stored} SET o.due_at = {now} WHERE {early};

-- name: find_inbox_rows_by_key
{whole} {select_deep} m.consumer, m.owner
FROM {consumers_in inbox_messages FORCE INDEX (PRIMARY)}
STRAIGHT_JOIN inbox_messages AS m FORCE INDEX (PRIMARY) ON m.consumer = k.consumer AND m.message_id = {key $1, 0x00, $2}
ORDER BY 1;

-- Whether the row o matches the consumer, topic and error filters $1 to $3.
-- part: asked
(LENGTH($1) = 0 OR o.consumer = $1) AND (LENGTH($2) = 0 OR o.topic = $2) AND (LENGTH($3) = 0 OR LOCATE($3, o.last_error) > 0)

-- An extra result row with a NULL error. It is returned only if the statement reached its limit of
-- $5 examined rows, and tells the caller that there may be more failures.
-- part: more
SELECT 0, '', '', '', NULL, NULL, NULL FROM looked HAVING COUNT(*) = $5

-- name: list_dead_errors
WITH looked AS (
    SELECT seq FROM inbox_stored FORCE INDEX (inbox_stored_finished)
    WHERE state = 'dead' AND stripped = FALSE AND finished_at <= {now} - $4 ORDER BY finished_at DESC, seq DESC LIMIT $5
)
SELECT o.seq, o.consumer, o.topic, o.message_id, o.last_error, o.finished_at, o.finished_at AS at
FROM looked AS g {row inbox_stored}
WHERE {asked} AND (SELECT m.state FROM inbox_messages AS m WHERE (m.consumer, m.message_id) = (o.consumer, o.message_id) AND {same_message o}) IS NULL
UNION ALL {more}
ORDER BY at DESC, seq;

-- name: list_failing_errors
WITH failing AS (
    SELECT consumer, message_id FROM inbox_failures FORCE INDEX (inbox_failures_age)
    WHERE last_failed_at <= {now} - $4 ORDER BY last_failed_at DESC LIMIT $5
), expired AS (
    SELECT seq FROM inbox_stored FORCE INDEX (inbox_stored_lapsed) WHERE last_expired_at <= {now} - $4 ORDER BY last_expired_at DESC LIMIT $5
)
SELECT 0, o.consumer, o.topic, o.message_id, o.last_error, LEAST(o.first_failed_at, o.last_failed_at), o.last_failed_at
FROM failing AS g STRAIGHT_JOIN inbox_failures AS o FORCE INDEX (PRIMARY) ON o.consumer = g.consumer AND o.message_id = g.message_id
WHERE {asked} AND NOT ((SELECT m.state FROM inbox_messages AS m WHERE (m.consumer, m.message_id) = (o.consumer, o.message_id) AND (
        SELECT 1 FROM inbox_stored AS x FORCE INDEX (inbox_stored_id)
        WHERE x.consumer = {retry_queue o.consumer} AND x.message_id = o.message_id AND NOT ({same_message x}) LIMIT 1) IS NULL) <=> 'p')
UNION ALL
SELECT 0, {owner s.consumer}, s.topic, s.message_id, {reported_error}, s.first_expired_at, s.last_expired_at
FROM expired AS g STRAIGHT_JOIN inbox_stored AS s FORCE INDEX (PRIMARY) ON s.seq = g.seq
WHERE {reported_error} IS NOT NULL
  AND (LENGTH($1) = 0 OR {owner s.consumer} = $1) AND (LENGTH($2) = 0 OR s.topic = $2) AND (LENGTH($3) = 0 OR LOCATE($3, {reported_error}) > 0)
  AND NOT ((SELECT m.state FROM inbox_messages AS m WHERE (m.consumer, m.message_id) = ({owner s.consumer}, s.message_id) AND {same_message s}) <=> 'p')
UNION ALL
SELECT 0, '', '', '', NULL, NULL, NULL FROM DUAL WHERE (SELECT COUNT(*) FROM failing) >= $5 OR (SELECT COUNT(*) FROM expired) >= $5;

-- part: reported_error
CASE WHEN {only_waited s} THEN CONCAT('the lease expired before the delivery finished; the process may have crashed (expired leases: ', s.expired_leases, ')')
     ELSE s.last_error END

-- name: lock_inbox_dead
UPDATE inbox_stored {hold_dead};

-- name: save_inbox_original
{number_in inbox_stored};
INSERT INTO inbox_stored (seq, consumer, topic, message_id, tenant_id, idempotency_key, ordering_key, payload, metadata, content_type, source, occurred_at,
                          rejections, last_error, state, due_at, finished_at)
SELECT {first}, CONCAT(o.consumer, $2), o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key, o.payload, o.metadata, o.content_type, o.source, o.occurred_at,
       o.rejections, CONCAT($3, o.last_error), 'processed', {now}, {original_until}
FROM inbox_stored AS o
WHERE o.seq = $1
  AND NOT EXISTS (SELECT 1 FROM inbox_stored AS k FORCE INDEX (inbox_stored_id) WHERE k.consumer = CONCAT(o.consumer, $2) AND k.message_id = o.message_id);

-- name: edit_inbox_dead
UPDATE inbox_stored {change_dead};

-- name: read_inbox_original
SELECT o.seq, o.consumer, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key, o.payload, o.metadata, o.content_type, o.source,
       o.occurred_at, o.rejections, o.last_error, o.due_at
FROM inbox_stored AS o WHERE o.seq = $1 AND o.state = 'processed' AND LOCATE($2, o.consumer) > 0;
