-- Statements with which the summary checks an alert about the outbox, for MySQL and MariaDB.
-- The contracts are in ../postgres/summary.sql.

-- The index orders a topic's rows by due time only if they have no ordering key. The walk over the topics
-- works like consumers_in in planner.sql.
-- name: list_overdue_topics
{whole} WITH RECURSIVE walk (previous, name, n) AS (
    SELECT MIN(topic), MIN(topic), 1 FROM outbox_messages FORCE INDEX (outbox_messages_topic)
    UNION ALL
    SELECT name, (SELECT topic FROM {topics_after walk.name} LIMIT 1), n + 1 FROM walk WHERE name IS NOT NULL AND n < $1
), topics AS (
    SELECT name AS topic FROM walk WHERE name IS NOT NULL
    UNION SELECT topic FROM walk STRAIGHT_JOIN {topics_after walk.previous} AND topic < walk.name
)
{select_deep} k.topic, k.topic, COALESCE({now} - (
    SELECT o.due_at FROM {anew 'pending' AS state, '' AS nothing, CAST(NULL AS BINARY) AS no_key}
    STRAIGHT_JOIN outbox_messages AS o FORCE INDEX (outbox_messages_topic)
    ON o.topic = CONCAT(k.topic, a.nothing) AND o.state = a.state AND o.ordering_key <=> a.no_key LIMIT 1), 0)
FROM topics AS k
UNION ALL
SELECT topic, head, {now} - MIN(due_at) FROM (
    SELECT topic, state, due_at, FIRST_VALUE(topic) OVER (PARTITION BY lane ORDER BY seq) AS head FROM (
        SELECT topic, state, due_at, lane, seq FROM outbox_messages FORCE INDEX (outbox_messages_order)
        WHERE lane >= '' ORDER BY lane, seq LIMIT $1) AS keyed) AS o
WHERE state = 'pending' AND due_at <= {now} GROUP BY topic, head;

-- part: topics_after
{anew '' AS nothing} STRAIGHT_JOIN outbox_messages FORCE INDEX (outbox_messages_topic) ON topic > CONCAT({1}, a.nothing)

-- name: read_last_published
SELECT MAX(finished_at) FROM (
    SELECT finished_at, attempt FROM outbox_messages FORCE INDEX (outbox_messages_finished)
    WHERE state = 'forwarded' AND finished_at <= {now} ORDER BY finished_at DESC, seq DESC LIMIT $1) AS o
WHERE attempt > 0;
