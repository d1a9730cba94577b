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

-- Returns the sequence numbers of those unclaimed rows that wait for another row with their ordering key.
-- The rule for the consumer's other queue is that of the claim in inbox_sqlqueue.sql. The generated key of
-- a paused backlog does not count; see rowformat.BacklogKey.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: list_inbox_blocked
SELECT o.seq FROM inbox_stored AS o
WHERE o.seq = ANY (ARRAY(SELECT json_array_elements_text($1::text::json)::bigint)) AND left(o.ordering_key, 19) <> '(paused backlog of ' AND (
    (SELECT e.seq {inbox_head o.consumer}) < o.seq
    OR (SELECT CASE WHEN {is_retry_queue o.consumer}
                    THEN e.seq < o.seq AND (e.attempt > 0 OR e.due_at <= o.due_at)
                    ELSE e.seq < o.seq OR e.state = 'leased' OR o.attempt = 0 AND o.due_at > e.due_at END
        {inbox_head {other_queue o.consumer}}));

-- Like list_inbox_blocked, for the outbox.
-- name: list_outbox_blocked
SELECT o.seq FROM outbox_messages AS o
WHERE o.seq = ANY (ARRAY(SELECT json_array_elements_text($1::text::json)::bigint)) AND (SELECT e.seq {outbox_head}) < o.seq;

-- Columns: sequence number, queue name, topic, message ID, state, number of failed deliveries, last
-- error, due time, current time and tenant.
-- part: select_stored
SELECT o.seq, o.consumer, o.topic, o.message_id, o.state, o.rejections, coalesce(o.last_error, ''),
       (extract(epoch FROM least(greatest(o.due_at, '0001-01-01'), '9999-12-31')) * 1000000)::bigint,
       (extract(epoch FROM statement_timestamp()) * 1000000)::bigint, o.tenant_id

-- Returns one page of the stored inbox messages, in any state.
--
-- Arguments: $1 sequence number after which the page starts, $2 page size.
-- name: list_inbox_page
{select_stored} FROM inbox_stored AS o WHERE o.seq > $1::bigint ORDER BY o.seq LIMIT $2::int;

-- Returns the given stored messages in sequence order, with the columns of list_inbox_page.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: list_inbox_by_number
{select_stored} FROM inbox_stored AS o WHERE o.seq = ANY (ARRAY(SELECT json_array_elements_text($1::text::json)::bigint)) ORDER BY o.seq;

-- Returns the sequence numbers of the rows in the state $1, which is 'accepted' or 'leased'.
-- name: list_inbox_in_state
SELECT o.seq FROM {consumers_of inbox_stored} AS k CROSS JOIN LATERAL (
    (SELECT seq FROM inbox_stored WHERE consumer = k.consumer AND $1::text = 'accepted' AND state = 'accepted' AND ordering_key IS NULL ORDER BY due_at, seq)
    UNION ALL
    (SELECT seq FROM inbox_stored WHERE consumer = k.consumer AND $1::text = 'leased' AND state = 'leased' AND ordering_key IS NULL ORDER BY lease_until, seq)
    UNION ALL
    (SELECT seq FROM inbox_stored WHERE consumer = k.consumer AND (state = $1::text) IS TRUE AND state IN ('accepted', 'leased') AND ordering_key IS NOT NULL
     ORDER BY ordering_key, seq)) AS o;

-- Returns the sequence numbers of the canceled rows.
-- name: list_inbox_canceled
SELECT seq FROM inbox_stored WHERE state = 'canceled' AND finished_at IS NOT NULL ORDER BY stripped, finished_at, seq;

-- Returns the sequence numbers of the rows that may be the originals of edited messages.
-- name: list_inbox_originals
SELECT o.seq FROM (SELECT consumer FROM {consumers_of inbox_stored} AS q WHERE consumer LIKE '% (as it was %' OFFSET 0) AS k
CROSS JOIN LATERAL (SELECT seq FROM inbox_stored WHERE consumer = k.consumer ORDER BY message_id) AS o;

-- Returns the sequence numbers of those dead or retrying rows whose ID a different message has taken.
-- That message has an inbox row, or is in the retry queue.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: list_inbox_displaced
SELECT o.seq FROM inbox_stored AS o
WHERE o.seq = ANY (ARRAY(SELECT json_array_elements_text($1::text::json)::bigint)) AND (o.state = 'dead' OR {is_retry_queue o.consumer}) IS TRUE
  AND coalesce(
      (SELECT NOT ({same_message o}) FROM inbox_messages AS m WHERE m.consumer = {owner o.consumer} AND m.message_id = o.message_id),
      (SELECT NOT ({same_message o}) FROM inbox_stored AS m
       WHERE m.consumer = {retry_queue o.consumer} AND m.message_id = o.message_id));
