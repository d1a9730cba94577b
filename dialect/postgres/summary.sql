-- Statements with which the summary checks an alert about the outbox, for PostgreSQL.

-- Returns how long unclaimed rows have been due, so that the rows of paused topics can be left out.
-- A topic can have several results. The statement finds the oldest rows of up to $1 topics, however many
-- rows the others have. It also examines up to $1 rows with an ordering key.
--
-- Columns: topic, topic of the first unfinished row with the same ordering key, and the time since the
-- due time in microseconds.
-- name: list_overdue_topics
WITH topics AS MATERIALIZED (
    SELECT topic FROM {topics_by num_nulls(ordering_key) FROM outbox_messages WHERE finished_at IS NULL AND lease_token IS NULL} AS o LIMIT $1::int
)
SELECT t.topic, coalesce((
           SELECT e.topic FROM outbox_messages AS e
           WHERE e.state IN ('pending', 'leased') AND e.ordering_key >= o.ordering_key AND e.ordering_key <= o.ordering_key
           ORDER BY e.ordering_key, e.seq LIMIT 1), t.topic),
       {overdue o.due_at}
FROM topics AS t, (VALUES (0), (1)) AS n(keyless), LATERAL (
    SELECT m.ordering_key, m.due_at FROM outbox_messages AS m
    WHERE m.topic = t.topic AND num_nulls(m.ordering_key) = n.keyless AND m.finished_at IS NULL AND m.lease_token IS NULL
      AND m.due_at <= statement_timestamp() ORDER BY m.due_at, m.seq LIMIT 1) AS o
UNION ALL
SELECT topic, head, {overdue min(due_at)} FROM (
    SELECT topic, state, due_at, first_value(topic) OVER (PARTITION BY ordering_key ORDER BY seq) AS head FROM (
        SELECT topic, state, due_at, ordering_key, seq FROM outbox_messages
        WHERE state IN ('pending', 'leased') AND ordering_key IS NOT NULL ORDER BY ordering_key, seq LIMIT $1::int) AS keyed) AS o
WHERE state = 'pending' AND due_at <= statement_timestamp() GROUP BY topic, head;

-- The microseconds since the time {1}.
-- part: overdue
(extract(epoch FROM statement_timestamp() - greatest({1}, '0001-01-01')) * 1000000)::bigint

-- Returns when a forwarder last published a row, in microseconds since the Unix epoch, or NULL. It
-- examines $1 rows. A row without an attempt is the original of an edited message.
-- name: read_last_published
SELECT (extract(epoch FROM max(finished_at)) * 1000000)::bigint FROM (
    SELECT finished_at, attempt FROM outbox_messages WHERE state = 'forwarded' AND finished_at <= statement_timestamp()
    ORDER BY finished_at DESC, seq DESC LIMIT $1::int) AS o
WHERE attempt > 0;
