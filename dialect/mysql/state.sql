-- Statements that determine the states of messages for operators, for MySQL and MariaDB.
-- The contracts are in ../postgres/state.sql.

-- part: inbox_head
FROM inbox_stored AS e FORCE INDEX (inbox_stored_order)
WHERE e.consumer = {1} AND e.lane = o.lane ORDER BY e.consumer, e.lane, e.seq LIMIT 1

-- part: outbox_head
FROM outbox_messages AS e FORCE INDEX (outbox_messages_order)
WHERE e.lane = o.lane ORDER BY e.lane, e.seq LIMIT 1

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

-- part: select_stored
SELECT o.seq, o.consumer, o.topic, o.message_id, o.state, o.rejections, coalesce(o.last_error, ''),
       o.due_at, {now}, o.tenant_id

-- name: list_inbox_page
{select_stored} FROM inbox_stored AS o FORCE INDEX (PRIMARY) WHERE o.seq > $1 ORDER BY o.seq LIMIT $2;

-- name: list_inbox_by_number
{select_stored} FROM {seqs $1} {row inbox_stored} ORDER BY o.seq;

-- name: list_inbox_in_state
SELECT seq FROM inbox_stored FORCE INDEX (inbox_stored_finished) WHERE state = $1;

-- name: list_inbox_canceled
SELECT seq FROM inbox_stored FORCE INDEX (inbox_stored_finished) WHERE state = 'canceled';

-- name: list_inbox_originals
{whole} {select_deep} o.seq FROM (SELECT consumer FROM {queues} WHERE consumer LIKE '% (as it was %') AS q
STRAIGHT_JOIN inbox_stored AS o FORCE INDEX (inbox_stored_id) ON o.consumer = q.consumer;

-- name: list_inbox_displaced
SELECT o.seq FROM {seqs $1} {row inbox_stored}
WHERE (o.state = 'dead' OR {is_retry_queue o.consumer})
  AND COALESCE(
      (SELECT NOT ({same_message o}) FROM inbox_messages AS m WHERE m.consumer = {owner o.consumer} AND m.message_id = o.message_id),
      (SELECT NOT ({same_message o}) FROM inbox_stored AS m FORCE INDEX (inbox_stored_id)
       WHERE m.consumer = {retry_queue o.consumer} AND m.message_id = o.message_id LIMIT 1));
