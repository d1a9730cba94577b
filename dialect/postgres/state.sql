-- Statements that determine the states of messages for operators, for PostgreSQL.

-- The first unfinished row e in the queue {1} that has the ordering key of the row o.
-- part: inbox_head
FROM inbox_stored AS e
WHERE e.consumer = {1} AND e.state IN ('accepted', 'leased') AND e.ordering_key >= o.ordering_key AND e.ordering_key <= o.ordering_key
ORDER BY e.ordering_key, e.seq LIMIT 1

-- part: outbox_head
FROM outbox_messages AS e
WHERE e.state IN ('pending', 'leased') AND e.ordering_key >= o.ordering_key AND e.ordering_key <= o.ordering_key
ORDER BY e.ordering_key, e.seq LIMIT 1

-- Returns the sequence numbers of those unclaimed rows that wait for another row with their ordering
-- key. The rule for the consumer's other queue is that of the claim in stored.sql.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: inbox_blocked
SELECT o.seq FROM inbox_stored AS o
WHERE o.seq = ANY (ARRAY(SELECT json_array_elements_text($1::text::json)::bigint)) AND (
    (SELECT e.seq {inbox_head o.consumer}) < o.seq
    OR (SELECT CASE WHEN {is_retry_queue o.consumer}
                    THEN e.seq < o.seq AND (e.attempt > 0 OR e.due_at <= o.due_at)
                    ELSE e.seq < o.seq OR e.state = 'leased' OR o.attempt = 0 AND o.due_at > e.due_at END
        {inbox_head {other_queue o.consumer}}));

-- name: outbox_blocked
SELECT o.seq FROM outbox_messages AS o
WHERE o.seq = ANY (ARRAY(SELECT json_array_elements_text($1::text::json)::bigint)) AND (SELECT e.seq {outbox_head}) < o.seq;

-- Returns one page of the stored inbox messages, in any state.
--
-- Columns: sequence number, queue name, topic, message ID, state, number of failed deliveries, last
-- error, due time and current time.
--
-- Arguments: $1 sequence number after which the page starts, $2 page size.
-- name: inbox_page
SELECT o.seq, o.consumer, o.topic, o.message_id, o.state, o.rejections, coalesce(o.last_error, ''),
       (extract(epoch FROM least(greatest(o.due_at, '0001-01-01'), '9999-12-31')) * 1000000)::bigint,
       (extract(epoch FROM statement_timestamp()) * 1000000)::bigint
FROM inbox_stored AS o WHERE o.seq > $1::bigint ORDER BY o.seq LIMIT $2::int;
