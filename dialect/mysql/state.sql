-- Statements that determine the states of messages for operators, for MySQL and MariaDB.

-- The first unfinished row e in the queue {1} that has the ordering key of the row o.
-- part: inbox_head
FROM inbox_stored AS e FORCE INDEX (inbox_stored_order)
WHERE e.consumer = {1} AND e.lane = o.lane ORDER BY e.consumer, e.lane, e.seq LIMIT 1

-- part: outbox_head
FROM outbox_messages AS e FORCE INDEX (outbox_messages_order)
WHERE e.lane = o.lane ORDER BY e.lane, e.seq LIMIT 1

-- Returns the sequence numbers of those unclaimed rows that wait for another row with their ordering
-- key. The rule for the consumer's other queue is that of the claim in stored.sql. The generated key
-- of a paused backlog does not count; see rowformat.BacklogKey.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: list_inbox_blocked
SELECT o.seq FROM {seqs $1} {row inbox_stored}
WHERE LEFT(o.lane, 19) <> '(paused backlog of ' AND (
    (SELECT e.seq {inbox_head o.consumer}) < o.seq
    OR (SELECT CASE WHEN {is_retry_queue o.consumer}
                    THEN e.seq < o.seq AND (e.attempt > 0 OR e.due_at <= o.due_at)
                    ELSE e.seq < o.seq OR e.state = 'leased' OR o.attempt = 0 AND o.due_at > e.due_at END
        {inbox_head {other_queue o.consumer}}));

-- name: list_outbox_blocked
SELECT o.seq FROM {seqs $1} {row outbox_messages}
WHERE (SELECT e.seq {outbox_head}) < o.seq;

-- Columns: sequence number, queue name, topic, message ID, state, number of failed deliveries, last
-- error, due time, current time and tenant.
-- part: select_stored
SELECT o.seq, o.consumer, o.topic, o.message_id, o.state, o.rejections, coalesce(o.last_error, ''),
       o.due_at, {now}, o.tenant_id

-- Returns one page of the stored inbox messages, in any state.
--
-- Arguments: $1 sequence number after which the page starts, $2 page size.
-- name: list_inbox_page
{select_stored} FROM inbox_stored AS o FORCE INDEX (PRIMARY) WHERE o.seq > $1 ORDER BY o.seq LIMIT $2;

-- Arguments: $1 JSON array of sequence numbers.
-- name: list_inbox_by_number
{select_stored} FROM {seqs $1} {row inbox_stored} ORDER BY o.seq;

-- Returns the sequence numbers of the rows in the state $1, which is 'accepted' or 'leased'.
-- name: list_inbox_in_state
SELECT seq FROM inbox_stored FORCE INDEX (inbox_stored_finished) WHERE state = $1;

-- Returns the sequence numbers of the canceled rows.
-- name: list_inbox_canceled
SELECT seq FROM inbox_stored FORCE INDEX (inbox_stored_finished) WHERE state = 'canceled';

-- Returns the sequence numbers of the rows that may be the originals of edited messages.
-- name: list_inbox_originals
{whole} {select_deep} o.seq FROM (SELECT consumer FROM {queues} WHERE consumer LIKE '% (as it was %') AS q
STRAIGHT_JOIN inbox_stored AS o FORCE INDEX (inbox_stored_id) ON o.consumer = q.consumer;

-- Returns the sequence numbers of those dead or retrying rows whose ID a different message has taken.
-- That message has an inbox row, or is in the retry queue.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: list_inbox_displaced
SELECT o.seq FROM {seqs $1} {row inbox_stored}
WHERE (o.state = 'dead' OR {is_retry_queue o.consumer})
  AND COALESCE(
      (SELECT NOT ({same_message o}) FROM inbox_messages AS m WHERE m.consumer = {owner o.consumer} AND m.message_id = o.message_id),
      (SELECT NOT ({same_message o}) FROM inbox_stored AS m FORCE INDEX (inbox_stored_id)
       WHERE m.consumer = {retry_queue o.consumer} AND m.message_id = o.message_id LIMIT 1));
