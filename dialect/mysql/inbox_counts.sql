-- Statements of package counts, which reads the backlog in inbox_stored, for MySQL and MariaDB.
-- The contracts are in ../postgres/inbox_counts.sql.
--
-- A derived table cannot refer to the outer query, so count_queues cannot filter or aggregate the first $1
-- rows of a queue. It omits the queues for which that would be necessary.

-- The earliest due time relies on the index order, because ORDER BY would sort all matching rows.
-- name: count_queues
SELECT k.n, {queue_counts (SELECT o.due_at FROM {unclaimed_rows inbox_stored_time} {in_index_order o} LIMIT 1)},
       IF({is_retry_queue k.consumer}, 0, (SELECT COUNT(*) FROM {failed_rows} AND o.rejections > 0))
FROM {listed_queues}
WHERE IF({is_retry_queue k.consumer}, true, (SELECT 1 FROM {failed_rows} LIMIT $1, 1) IS NULL);

-- part: listed_queues
JSON_TABLE($2, '$[*]' COLUMNS (n FOR ORDINALITY, consumer VARBINARY(560) PATH '$')) AS k

-- The numbers of unclaimed, running and dead rows in the queue k, and the age of the due time {1}.
-- part: queue_counts
{count_rows {rows_in accepted}}, {count_rows {rows_in leased}},
       {count_rows {rows_in dead} AND
           (SELECT m.state FROM inbox_messages AS m WHERE (m.consumer, m.message_id) = (o.consumer, o.message_id) AND {same_message o}) IS NULL},
       GREATEST(0, {now} - GREATEST({1}, 0))

-- The number of rows in the FROM clause {1}, or $1 if there are more.
-- part: count_rows
COALESCE((SELECT $1 FROM {1} LIMIT $1, 1), (SELECT COUNT(*) FROM {1}))

-- A FROM clause for the rows o of the queue k that are in the state {1}.
-- part: rows_in
inbox_stored AS o FORCE INDEX (inbox_stored_due) WHERE o.consumer = k.consumer AND o.state = '{1}'

-- A FROM clause for the unclaimed rows o of the queue k, as a range of the index {1}; see anew.
-- part: unclaimed_rows
{anew 'accepted' AS state, '' AS nothing} STRAIGHT_JOIN inbox_stored AS o FORCE INDEX ({1})
           ON o.consumer >= CONCAT(k.consumer, a.nothing) AND o.consumer <= CONCAT(k.consumer, a.nothing) AND o.state = a.state

-- part: failed_rows
{unclaimed_rows inbox_stored_failed} AND o.last_error >= a.nothing

-- It examines only rows that have failed, at most $2 in total.
-- name: count_retrying
SELECT COUNT(*) FROM (
    SELECT rejections FROM inbox_stored FORCE INDEX (inbox_stored_failed) WHERE consumer = $1 AND state = 'accepted' AND last_error IS NOT NULL LIMIT $2
) AS o WHERE rejections > 0;

-- $2 limits the rows that it counts, instead of those that it examines.
-- name: count_by_topic
SELECT topic, COUNT(*) - COUNT(dead), COUNT(dead) FROM (
    (SELECT o.topic, NULL AS dead FROM inbox_stored AS o FORCE INDEX (inbox_stored_due) WHERE o.consumer = {retry_queue $1} AND NOT {any_topic o} LIMIT $2)
    UNION ALL
    (SELECT o.topic, 1 FROM inbox_stored AS o FORCE INDEX (inbox_stored_due)
     WHERE o.consumer = $1 AND o.state = 'dead' AND o.topic <> '' AND {from_broker o}
       AND (SELECT {same_message o} FROM inbox_messages AS m WHERE (m.consumer, m.message_id) = (o.consumer, o.message_id)) IS NOT TRUE LIMIT $2)
) AS found GROUP BY topic ORDER BY topic;
