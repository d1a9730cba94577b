-- Statements of package counts, which reads the backlog in inbox_stored, for SQLite.
-- The contracts are in ../postgres/inbox_counts.sql.

-- name: count_queues
SELECT g.key + 1,
       {count_inbox o.consumer = g.value AND o.state = 'accepted' LIMIT ?1}, {count_inbox o.consumer = g.value AND o.state = 'leased' LIMIT ?1},
       {count_dead {selective o.state = 'dead'} AND {failed o}},
       CAST({now} - {oldest_inbox g.value} AS INTEGER),
       CASE WHEN {is_retry_queue g.value} THEN 0 ELSE (SELECT count(*) FROM (
           SELECT o.rejections FROM inbox_stored AS o WHERE {selective o.consumer = g.value} AND o.state = 'accepted' AND {failed o} LIMIT 2 * ?1
       ) WHERE rejections > 0) END
FROM json_each(?2) AS g;

-- The number of dead messages in the queue g. {1} selects the dead rows o.
-- part: count_dead
(SELECT count(*) FROM (SELECT 1 FROM inbox_stored AS o WHERE o.consumer = g.value AND {1}
           AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id AND {same_message o}) LIMIT ?1))

-- It examines only rows that have failed. Those that were replayed since then are not counted.
-- name: count_retrying
SELECT count(*) FROM (
    SELECT o.rejections FROM inbox_stored AS o WHERE {selective o.consumer = ?1} AND o.state = 'accepted' AND {failed o} LIMIT 2 * ?2
) WHERE rejections > 0;

-- ?2 limits the rows that it counts, instead of those that it examines.
-- name: count_by_topic
{by_topic {selective o.consumer = ?1} AND {failed o}};

-- The body of count_by_topic. {1} selects the consumer's rows, and decides which index finds the dead ones.
-- part: by_topic
SELECT topic, count(*) - sum(dead), sum(dead) FROM (
    SELECT * FROM (SELECT o.topic, 0 AS dead FROM inbox_stored AS o WHERE {selective o.consumer = {retry_queue ?1}} AND NOT {any_topic o} LIMIT ?2)
    UNION ALL
    SELECT * FROM (SELECT o.topic, 1 FROM inbox_stored AS o
                   WHERE {1} AND o.state = 'dead' AND o.topic <> '' AND {from_broker o}
                     AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id AND {same_message o})
                   LIMIT ?2)
) GROUP BY topic ORDER BY topic
