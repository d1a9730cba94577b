-- Statements of package counts, which reads the backlog in inbox_stored, for PostgreSQL.

-- Returns the results of count_backlog (inbox_sqlqueue.sql) and count_retrying for several queues. The
-- store runs those two statements for any queue that is missing from the result.
--
-- Columns: the queue's position, counted from 1; the numbers of unclaimed, running and dead rows;
-- how long the oldest unclaimed row has been due, in microseconds, or 0 or NULL if no row is due;
-- and the number of unclaimed rows that are retrying, which is ignored for a retry queue.
--
-- Arguments: $1 row limit of each subquery, so large counts are lower bounds; $2 JSON array of
-- queue names.
-- name: count_queues
{each_queue}, dead AS NOT MATERIALIZED (
        SELECT consumer, message_id, tenant_id, idempotency_key, digest FROM inbox_stored AS o
        WHERE o.consumer = g.queue AND o.state BETWEEN 'dead' AND 'dead' AND {failed o} ORDER BY o.state, o.seq
    ), failing AS NOT MATERIALIZED (
        SELECT rejections FROM inbox_stored AS o WHERE consumer = g.queue AND state BETWEEN 'accepted' AND 'accepted' AND {failed o}
        ORDER BY state, seq LIMIT $1::int
    )
    {queue_counts SELECT due_at FROM inbox_stored AS o WHERE consumer = g.queue AND state = 'accepted' AND {open_keyed o} ORDER BY {free_at o} LIMIT 1}
) AS c;

-- Starts count_queues, and opens the subquery for the queue g.
-- part: each_queue
SELECT g.n, c.* FROM json_array_elements_text($2::text::json) WITH ORDINALITY AS g(queue, n), LATERAL (
    WITH free AS MATERIALIZED (
        SELECT due_at FROM inbox_stored
        WHERE consumer = g.queue AND state = 'accepted' AND ordering_key IS NULL ORDER BY due_at, seq LIMIT $1::int
    ), keyed AS MATERIALIZED (
        SELECT state, due_at, rejections FROM inbox_stored
        WHERE consumer = g.queue AND state IN ('accepted', 'leased') AND ordering_key IS NOT NULL ORDER BY ordering_key, seq LIMIT $1::int
    )

-- The counts of the queue g. {1} selects the earliest due time of the rows with an ordering key.
-- part: queue_counts
SELECT (SELECT count(*) FROM free) + (SELECT count(*) FROM keyed WHERE state = 'accepted'),
           (SELECT count(*) FROM (SELECT FROM inbox_stored WHERE consumer = g.queue AND state = 'leased' AND ordering_key IS NULL
                                  ORDER BY lease_until, seq LIMIT $1::int) AS l)
               + (SELECT count(*) FROM keyed WHERE state = 'leased'),
           (SELECT count(*) FROM (SELECT FROM (SELECT * FROM dead OFFSET 0) AS o WHERE NOT EXISTS (
               SELECT FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id AND {same_message o} OFFSET 0) LIMIT $1::int) AS d),
           (extract(epoch FROM now() - greatest(least((SELECT min(due_at) FROM free), ({1}), now()), '0001-01-01')) * 1000000)::bigint,
           CASE WHEN {is_retry_queue g.queue} THEN 0 ELSE (SELECT count(*) FROM failing WHERE rejections > 0) END

-- Counts a consumer's messages that were stored by Accept, have failed and await another delivery.
-- Running messages and the retry queue are not counted.
--
-- Arguments:
--   $1  consumer
--   $2  maximum number of rows to examine, applied separately to rows with and without an ordering
--       key
-- name: count_retrying
SELECT count(*) FROM (
    SELECT rejections FROM inbox_stored AS o WHERE consumer = $1::text AND state BETWEEN 'accepted' AND 'accepted' AND {failed o}
    ORDER BY state, seq LIMIT $2::int) AS o
WHERE rejections > 0;

-- Counts, by topic, the messages that a consumer received from a broker and stored after they
-- failed or were blocked by their ordering key. Returns the topic, the number of messages in the
-- retry queue and the number of dead messages.
--
-- Arguments:
--   $1  consumer
--   $2  maximum number of rows to examine, applied separately to the retry queue and to dead messages
-- name: count_by_topic
{by_topic o.state BETWEEN 'dead' AND 'dead' AND {failed o} ORDER BY o.state, o.seq};

-- {1} selects and orders the dead rows.
-- part: by_topic
SELECT topic, count(*) - sum(dead), sum(dead) FROM (
    SELECT o.topic, 0 AS dead FROM (SELECT topic, metadata FROM inbox_stored WHERE consumer = {retry_queue $1::text} LIMIT $2::int) AS o
    WHERE NOT {any_topic o}
    UNION ALL
    SELECT o.topic, 1 FROM (SELECT consumer, message_id, tenant_id, idempotency_key, digest, topic, metadata
                            FROM inbox_stored AS o WHERE o.consumer = $1::text AND {1} LIMIT $2::int) AS o
    WHERE o.topic <> '' AND {from_broker o}
      AND NOT EXISTS (SELECT FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id AND {same_message o} OFFSET 0)
) AS found GROUP BY topic ORDER BY topic
