-- Reads of the backlog in inbox_stored, for SQLite.
-- The contracts are in ../postgres/backlog.sql.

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

-- name: has_due_keyed_row
SELECT o.due_at <= {now} FROM inbox_stored AS o {sorted}
WHERE {selective o.consumer = ?1} AND o.state = 'accepted' AND {has_key o} ORDER BY o.due_at LIMIT 1;
