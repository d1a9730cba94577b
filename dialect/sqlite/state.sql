-- Statements that determine the states of messages for operators, for SQLite.
-- The contracts are in ../postgres/state.sql.

-- part: inbox_head
FROM inbox_stored AS e
WHERE {by_index e} AND e.consumer = {1} AND e.ordering_key = o.ordering_key AND e.state IN ('accepted', 'leased') AND e.ordering_key IS NOT NULL
ORDER BY e.ordering_key, e.seq LIMIT 1

-- part: outbox_head
FROM outbox_messages AS e
WHERE {by_index e} AND e.ordering_key = o.ordering_key AND e.state IN ('pending', 'leased') AND e.ordering_key IS NOT NULL
ORDER BY e.ordering_key, e.seq LIMIT 1

-- name: list_inbox_blocked
SELECT o.seq FROM inbox_stored AS o
WHERE {listed ?1} AND substr(o.ordering_key, 1, 19) <> '(paused backlog of ' AND (
    (SELECT e.seq {inbox_head o.consumer}) < o.seq
    OR (SELECT CASE WHEN {is_retry_queue o.consumer}
                    THEN e.seq < o.seq AND (e.attempt > 0 OR e.due_at <= o.due_at)
                    ELSE e.seq < o.seq OR e.state = 'leased' OR o.attempt = 0 AND o.due_at > e.due_at END
        {inbox_head {other_queue o.consumer}}));

-- name: list_outbox_blocked
SELECT o.seq FROM outbox_messages AS o
WHERE {listed ?1} AND (SELECT e.seq {outbox_head}) < o.seq;

-- part: select_stored
SELECT o.seq, o.consumer, o.topic, o.message_id, o.state, o.rejections, coalesce(o.last_error, ''),
       o.due_at, {now}, o.tenant_id

-- name: list_inbox_page
{select_stored} FROM inbox_stored AS o WHERE {seq o} > ?1 ORDER BY o.seq LIMIT ?2;

-- name: list_inbox_by_number
{select_stored} FROM inbox_stored AS o WHERE {listed ?1} ORDER BY o.seq;

-- name: list_inbox_in_state
WITH RECURSIVE {queues}
SELECT j.value FROM queues AS k, json_each((SELECT json_group_array(seq) FROM (
    SELECT o.seq FROM inbox_stored AS o WHERE {by_index o} AND o.consumer = k.name
      AND ?1 = 'accepted' AND o.state = 'accepted' AND o.ordering_key IS NULL ORDER BY o.due_at, o.seq LIMIT -1))) AS j
UNION ALL
SELECT j.value FROM queues AS k, json_each((SELECT json_group_array(seq) FROM (
    SELECT o.seq FROM inbox_stored AS o WHERE {by_index o} AND o.consumer = k.name
      AND ?1 = 'leased' AND o.state = 'leased' AND o.ordering_key IS NULL ORDER BY o.lease_until, o.seq LIMIT -1))) AS j
UNION ALL
SELECT j.value FROM queues AS k, json_each((SELECT json_group_array(seq) FROM (
    SELECT o.seq FROM inbox_stored AS o WHERE {by_index o} AND o.consumer = k.name
      AND +o.state = ?1 AND o.state IN ('accepted', 'leased') AND o.ordering_key IS NOT NULL ORDER BY o.ordering_key, o.seq LIMIT -1))) AS j;

-- name: list_inbox_canceled
SELECT seq FROM inbox_stored INDEXED BY inbox_stored_finished WHERE state = 'canceled' AND finished_at IS NOT NULL;

-- name: list_inbox_originals
WITH RECURSIVE {queues}
SELECT o.seq FROM queues AS k CROSS JOIN inbox_stored AS o WHERE k.name LIKE '% (as it was %' AND {by_index o} AND o.consumer = k.name;

-- name: list_inbox_displaced
SELECT o.seq FROM inbox_stored AS o
WHERE {listed ?1} AND (o.state = 'dead' OR {is_retry_queue o.consumer})
  AND coalesce(
      (SELECT NOT ({same_message o}) FROM inbox_messages AS m WHERE m.consumer = {owner o.consumer} AND m.message_id = o.message_id),
      (SELECT NOT ({same_message o}) FROM inbox_stored AS m
       WHERE m.consumer = {retry_queue o.consumer} AND m.message_id = o.message_id));
