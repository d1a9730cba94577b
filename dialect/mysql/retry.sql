-- Statements for delayed retries, for MySQL and MariaDB.
-- The contracts are in ../postgres/retry.sql.

-- The table that this file's statements work on. Shared SQL fragments in parts.sql refer to it as
-- {table}.
-- part: table
inbox_stored

-- name: upsert_retry
{alone};
UPDATE inbox_stored AS o FORCE INDEX (inbox_stored_id)
SET o.state = 'accepted', {unleased}, o.last_error = $6, o.rejections = $7, o.due_at = {now} + $11
WHERE o.consumer = $1 AND o.message_id = $2;
{number};
INSERT INTO inbox_stored (seq, consumer, message_id, topic, payload, metadata, last_error, rejections, tenant_id, idempotency_key,
                          ordering_key, lane, due_at, content_type, source, occurred_at, digest)
SELECT {first}, $1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $10, {now} + $11, $12, $13, $14, $15 {unless_kept};

-- name: back_off_claimed
SELECT seq FROM inbox_stored WHERE seq = $1 AND lease_token = $2 AND state = 'leased' FOR UPDATE;
UPDATE inbox_stored AS o FORCE INDEX (PRIMARY)
SET o.state = 'accepted', {unleased}, o.last_error = $3, o.rejections = $4, o.due_at = {now} + $5
WHERE o.seq = $1 AND o.lease_token = $2 AND o.state = 'leased';

-- name: find_key_head
{head};

-- part: head
SELECT message_id FROM (
    (SELECT seq, message_id FROM inbox_stored FORCE INDEX (inbox_stored_order) WHERE consumer = $1 AND lane = $2 ORDER BY seq LIMIT 1)
    UNION ALL
    (SELECT seq, message_id FROM (
         SELECT seq, message_id, attempt, due_at FROM inbox_stored FORCE INDEX (inbox_stored_order)
         WHERE consumer = {owner $1} AND lane = $2 ORDER BY seq LIMIT 1) AS head
     WHERE attempt > 0 OR due_at <= {now})
) AS heads ORDER BY seq LIMIT 1

-- part: keyed
SELECT seq FROM inbox_stored FORCE INDEX (inbox_stored_order) WHERE consumer = $1 AND {1} AND topic = $3

-- name: find_topic_head
SELECT COALESCE(({head}), ''),
       CASE WHEN CAST($2 AS BINARY) = CAST($4 AS BINARY) THEN COALESCE(({keyed lane < $4} LIMIT 1), ({keyed lane > $4} LIMIT 1))
            ELSE ({keyed lane = $4} LIMIT 1) END IS NOT NULL;

-- name: find_stored_keys_and_ids
SELECT g.n, 0 FROM JSON_TABLE($3, '$[*]' COLUMNS (n FOR ORDINALITY, k VARBINARY(255) PATH '$')) AS g
WHERE COALESCE((SELECT seq FROM inbox_stored FORCE INDEX (inbox_stored_order) WHERE consumer = $1 AND lane = g.k LIMIT 1),
               (SELECT seq FROM inbox_stored FORCE INDEX (inbox_stored_order) WHERE consumer = $2 AND lane = g.k LIMIT 1)) IS NOT NULL
UNION ALL
SELECT 0, g.n FROM JSON_TABLE($4, '$[*]' COLUMNS (n FOR ORDINALITY, id VARBINARY(255) PATH '$')) AS g
WHERE COALESCE((SELECT seq FROM inbox_stored FORCE INDEX (inbox_stored_id) WHERE consumer = $1 AND message_id = g.id LIMIT 1),
               (SELECT seq FROM inbox_stored FORCE INDEX (inbox_stored_id) WHERE consumer = $2 AND message_id = g.id LIMIT 1)) IS NOT NULL;

-- name: summarize_stored
SELECT 1, lane FROM (SELECT lane FROM inbox_stored FORCE INDEX (inbox_stored_order) WHERE consumer = $1 AND lane > '' ORDER BY lane, seq LIMIT 100) AS keyed
UNION ALL
SELECT 1, lane FROM (SELECT lane FROM inbox_stored FORCE INDEX (inbox_stored_order) WHERE consumer = $2 AND lane > '' ORDER BY lane, seq LIMIT 100) AS keyed
UNION ALL
SELECT 2, message_id FROM (SELECT message_id FROM inbox_stored FORCE INDEX (inbox_stored_id) WHERE consumer = $1 LIMIT 100) AS listed
UNION ALL
SELECT 2, message_id FROM (SELECT message_id FROM inbox_stored FORCE INDEX (inbox_stored_id) WHERE consumer = $2 LIMIT 100) AS listed;

-- name: merge_keys
{whole} SELECT JSON_ARRAYAGG(seq) INTO @inbox_held FROM (({keyed lane < $2}) UNION ALL ({keyed lane > $2})) AS keyed;
UPDATE {seqs @inbox_held} {row inbox_stored} SET o.ordering_key = $2, o.lane = $2 WHERE o.lane IS NOT NULL;

-- name: leave_backlog
SELECT MAX(seq) INTO @inbox_held FROM inbox_stored FORCE INDEX (inbox_stored_id) WHERE consumer = $1 AND message_id = $2;
UPDATE inbox_stored SET ordering_key = NULL, lane = NULL WHERE seq = @inbox_held AND LEFT(lane, LENGTH($3)) = $3;

-- name: insert_blocked
{alone};
{number};
INSERT INTO inbox_stored (seq, consumer, message_id, topic, payload, metadata, tenant_id, idempotency_key, ordering_key, lane, digest)
SELECT {first}, $1, $2, $3, $4, $5, $6, $7, $8, $8, $9 {unless_kept};

-- name: delete_leased_retries
DELETE o FROM {leases} {row inbox_stored} WHERE o.lease_token = g.lease_token AND o.state = 'leased';

-- name: delete_stored_row_by_id
SELECT JSON_ARRAYAGG(seq) INTO @inbox_gone FROM inbox_stored FORCE INDEX (inbox_stored_id) WHERE consumer = $1 AND message_id = $2;
DELETE o FROM {seqs @inbox_gone} {row inbox_stored} WHERE o.consumer = $1 AND o.message_id = $2;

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
