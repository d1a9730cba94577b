-- Statements with which the summary checks an alert about the outbox, for SQLite.
-- The contracts are in ../postgres/summary.sql.

-- name: list_overdue_topics
WITH RECURSIVE known(topic) AS (
    SELECT ({first_topic})
    UNION ALL
    SELECT ({first_topic AND o.topic > known.topic}) FROM known WHERE known.topic IS NOT NULL LIMIT ?1
), oldest(seq) AS MATERIALIZED (
    SELECT (SELECT o.seq FROM outbox_messages AS o INDEXED BY outbox_messages_topic
            WHERE o.finished_at IS NULL AND o.lease_token IS NULL AND o.topic = t.topic AND (o.ordering_key IS NULL) = n.value AND o.due_at <= {now}
            ORDER BY o.due_at, o.seq LIMIT 1)
    FROM known AS t CROSS JOIN json_each('[0, 1]') AS n
)
SELECT o.topic, coalesce((
           SELECT e.topic FROM outbox_messages AS e
           WHERE {by_index e} AND e.ordering_key = o.ordering_key AND e.state IN ('pending', 'leased') AND e.ordering_key IS NOT NULL
           ORDER BY e.ordering_key, e.seq LIMIT 1), o.topic),
       {now} - o.due_at
FROM oldest CROSS JOIN outbox_messages AS o WHERE {seq o} = oldest.seq
UNION ALL
SELECT topic, head, {now} - min(due_at) FROM (
    SELECT topic, state, due_at, first_value(topic) OVER (PARTITION BY ordering_key ORDER BY seq) AS head FROM (
        SELECT topic, state, due_at, ordering_key, seq FROM outbox_messages
        WHERE state IN ('pending', 'leased') AND ordering_key IS NOT NULL ORDER BY ordering_key, seq LIMIT ?1))
WHERE state = 'pending' AND due_at <= {now} GROUP BY topic, head;

-- The first topic that has an unclaimed row and meets the optional condition {1}.
-- part: first_topic
SELECT o.topic FROM outbox_messages AS o {sorted} WHERE o.finished_at IS NULL AND o.lease_token IS NULL {1} ORDER BY o.topic, o.ordering_key IS NULL LIMIT 1

-- name: read_last_published
SELECT max(finished_at) FROM (
    SELECT finished_at, attempt FROM outbox_messages WHERE state = 'forwarded' AND finished_at <= {now}
    ORDER BY finished_at DESC, seq DESC LIMIT ?1)
WHERE attempt > 0;
