-- Console statements for SQLite.
-- The contracts are in ../postgres/console.sql.

-- The last column is always false, because no scan covers several counts here.
-- name: count_inbox_unfinished
WITH RECURSIVE {queues}, taking(consumer) AS (
    SELECT min(consumer) FROM inbox_messages
    UNION ALL
    SELECT (SELECT min(m.consumer) FROM inbox_messages AS m WHERE m.consumer > k.consumer) FROM taking AS k WHERE k.consumer IS NOT NULL
), named(consumer) AS MATERIALIZED (
    SELECT name FROM queues WHERE name IS NOT NULL UNION SELECT consumer FROM taking WHERE consumer IS NOT NULL
)
SELECT k.consumer, {count_inbox o.consumer = k.consumer AND o.state = 'accepted' AND o.due_at <= {now} LIMIT ?1},
       {count_inbox o.consumer = k.consumer AND o.state = 'accepted' AND o.due_at > {now} LIMIT 1001},
       {count_inbox o.consumer = k.consumer AND o.state = 'leased' LIMIT ?1}, {oldest_inbox k.consumer}, false
FROM named AS k;

-- name: count_outbox_unfinished
SELECT {count_outbox o.state = 'pending' AND o.due_at <= {now} LIMIT ?1}, {count_outbox o.state = 'pending' AND o.due_at > {now} LIMIT ?1},
       {count_outbox o.state = 'leased' LIMIT ?1}, {oldest_outbox}, false;

-- name: count_inbox_delayed
WITH RECURSIVE {queues}, counted AS MATERIALIZED (
    SELECT k.name, (SELECT json_array(count(*) FILTER (WHERE rejections = 0), count(*) FILTER (WHERE rejections > 0),
        count(*) FILTER (WHERE rejections > 0 AND NOT ({is_retry_queue k.name}) AND NOT EXISTS (
            SELECT 1 FROM inbox_failures AS f WHERE f.consumer = k.name AND f.message_id = c.message_id))) FROM (
        SELECT * FROM (SELECT o.message_id, o.rejections FROM inbox_stored AS o WHERE o.consumer = k.name AND o.state = 'accepted' AND o.ordering_key IS NULL AND o.due_at > {now}
                       ORDER BY o.due_at, o.seq LIMIT ?1) AS free
        UNION ALL
        SELECT * FROM (SELECT o.message_id, o.rejections FROM inbox_stored AS o WHERE o.consumer = k.name AND o.state = 'accepted' AND {has_key o} AND o.due_at > {now}
                       ORDER BY o.due_at, o.seq LIMIT ?1)) AS c) AS n
    FROM queues AS k WHERE k.name IS NOT NULL
)
SELECT name, n ->> 0, n ->> 1, n ->> 2 FROM counted;

-- name: count_outbox_delayed
SELECT '', count(*) FILTER (WHERE rejections = 0), count(*) FILTER (WHERE rejections > 0), 0 FROM (
    SELECT * FROM (SELECT o.rejections FROM outbox_messages AS o WHERE o.state = 'pending' AND o.ordering_key IS NULL AND o.due_at > CAST(unixepoch('subsec') * 1000000 AS INTEGER)
                   ORDER BY o.due_at, o.seq LIMIT ?1) AS free
    UNION ALL
    SELECT * FROM (SELECT o.rejections FROM outbox_messages AS o WHERE o.state = 'pending' AND {has_key o} AND o.due_at > {now}
                   ORDER BY o.due_at, o.seq LIMIT ?1)) AS c;

-- The rows of the query {1} that precede the cursor ?6 and ?7, and have the minimum age ?5.
-- SQLite seeks to only one upper bound, and ignores the sequence number in a row value. The rows with
-- the cursor's time therefore need their own query.
-- part: finished_before
{1} AND finished_at = iif(?6 <= {now} - ?5, ?6, NULL) AND seq < ?7
    UNION ALL
    {1} AND finished_at < min(?6, {now} - ?5 + 1)

-- part: finished_columns
seq, topic, message_id, state, rejections, last_error, finished_at, erased_at, tenant_id

-- name: list_inbox_finished
WITH looked AS MATERIALIZED (
    {finished_before SELECT consumer, idempotency_key, digest, {finished_columns} FROM inbox_stored WHERE state = ?1 AND stripped = 0}
    UNION ALL
    {finished_before SELECT consumer, idempotency_key, digest, {finished_columns} FROM inbox_stored WHERE ?1 = 'processed' AND state = 'canceled' AND stripped = 0}
    ORDER BY finished_at DESC, seq DESC LIMIT ?8
)
SELECT o.seq, o.consumer, o.topic, o.message_id, o.state, o.rejections, coalesce(o.last_error, ''), o.finished_at AS at, NULL, o.erased_at IS NOT NULL, o.tenant_id
FROM looked AS o
WHERE (?2 = '' OR o.consumer = ?2) AND (?3 = '' OR o.topic = ?3) AND (?4 = '' OR instr(o.last_error, ?4) > 0)
  AND (o.state <> 'dead' OR NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id AND {same_message o}))
UNION ALL
SELECT * FROM (SELECT seq, '', '', '', '', 0, '', finished_at, NULL, false, '' FROM looked ORDER BY finished_at DESC, seq DESC LIMIT 1 OFFSET ?8 - 1)
ORDER BY at DESC, seq DESC;

-- In each queue, it examines at most 10,000 running messages without an ordering key.
-- name: list_inbox_unfinished
WITH RECURSIVE {queues}, looked AS MATERIALIZED (
    SELECT o.seq, o.consumer, o.topic, o.message_id, o.state, o.rejections, o.last_error, o.due_at, o.lease_until, o.tenant_id
    FROM queues AS k, json_each((SELECT json_group_array(seq) FROM (
        SELECT * FROM (SELECT s.seq FROM inbox_stored AS s
         WHERE s.consumer = k.name AND ?1 = 'accepted' AND s.state = 'accepted' AND s.ordering_key IS NULL
           AND (s.due_at, s.seq) > (max(?6, CASE WHEN ?5 THEN CAST(unixepoch('subsec') * 1000000 AS INTEGER) ELSE ?6 END), ?7)
           AND s.due_at <= CASE WHEN ?5 THEN 9223372036854775807 ELSE CAST(unixepoch('subsec') * 1000000 AS INTEGER) END
         ORDER BY s.due_at, s.seq LIMIT ?8)
        UNION ALL
        SELECT * FROM (SELECT s.seq FROM inbox_stored AS s
         WHERE s.consumer = k.name AND ?1 = 'leased' AND s.state = 'leased' AND s.ordering_key IS NULL ORDER BY s.lease_until, s.seq LIMIT 10000)
        UNION ALL
        SELECT * FROM (SELECT s.seq FROM inbox_stored AS s WHERE s.consumer = k.name AND {keyed_page} LIMIT ?8)
    ))) AS found CROSS JOIN inbox_stored AS o
    WHERE {seq o} = found.value AND (?2 = '' OR k.name IN (?2, ?2 || ?9)) AND (?9 <> '' OR NOT ({is_retry_queue k.name}))
      AND o.state = ?1 AND (o.state = 'leased' OR (o.due_at > CAST(unixepoch('subsec') * 1000000 AS INTEGER)) = ?5)
      AND (o.due_at, o.seq) > (?6, ?7)
    ORDER BY o.due_at, o.seq LIMIT ?8
)
SELECT o.seq, o.consumer, o.topic, o.message_id,
       CASE WHEN o.state = 'accepted' AND o.rejections > 0
                 AND EXISTS (SELECT 1 FROM inbox_failures AS f WHERE f.consumer = {owner o.consumer} AND f.message_id = o.message_id)
            THEN 'recorded' ELSE o.state END,
       o.rejections, coalesce(o.last_error, ''), o.due_at AS at, o.lease_until, false, o.tenant_id
FROM looked AS o
WHERE (?3 = '' OR o.topic = ?3) AND (?4 = '' OR instr(o.last_error, ?4) > 0)
UNION ALL
SELECT * FROM (SELECT seq, '', '', '', '', 0, '', due_at, NULL, false, '' FROM looked ORDER BY due_at, seq LIMIT 1 OFFSET ?8 - 1)
ORDER BY at, seq;

-- The rows s after the cursor that have an ordering key, in the order of list_inbox_unfinished and
-- list_outbox_unfinished.
-- part: keyed_page
s.state = ?1 AND {has_key s} AND s.due_at >= iif(?5 AND ?1 <> 'leased', max(?6, {now} + 1), ?6) AND (+s.due_at, s.seq) > (?6, ?7)
           AND s.due_at <= iif(?5 OR ?1 = 'leased', x'ff', {now}) ORDER BY s.due_at, s.seq

-- The unary plus leaves the index only one upper bound; see finished_before.
-- name: list_inbox_failing
WITH looked AS MATERIALIZED (
    SELECT consumer, topic, message_id, attempts, last_error, last_failed_at FROM inbox_failures {sorted}
    WHERE last_failed_at <= min(?5, {now} - ?4)
      AND (+last_failed_at, consumer, message_id) < (?5, ?6, ?7)
    ORDER BY last_failed_at DESC, consumer DESC, message_id DESC LIMIT ?8
)
SELECT coalesce(o.seq, 0), f.consumer AS consumer, f.topic, f.message_id AS message_id, 'failing', f.attempts, f.last_error, f.last_failed_at AS at, o.due_at, false, coalesce(o.tenant_id, '')
FROM looked AS f LEFT JOIN inbox_stored AS o ON {seq o} = (
    SELECT s.seq FROM inbox_stored AS s
    WHERE s.consumer IN (f.consumer, {retry_queue f.consumer}) AND s.message_id = f.message_id AND s.state = 'accepted' ORDER BY s.consumer LIMIT 1)
WHERE (?1 = '' OR f.consumer = ?1) AND (?2 = '' OR f.topic = ?2) AND (?3 = '' OR instr(f.last_error, ?3) > 0)
  AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = f.consumer AND m.message_id = f.message_id AND m.state = 'p'
                    AND NOT EXISTS (SELECT 1 FROM inbox_stored AS r WHERE r.consumer = {retry_queue f.consumer} AND r.message_id = f.message_id AND NOT ({same_message r})))
UNION ALL
SELECT * FROM (SELECT 0, consumer, '', message_id, '', 0, '', last_failed_at, NULL, false, ''
 FROM looked ORDER BY last_failed_at DESC, consumer DESC, message_id DESC LIMIT 1 OFFSET ?8 - 1)
ORDER BY at DESC, consumer DESC, message_id DESC;

-- name: list_inbox_processed
WITH looked AS MATERIALIZED (
    SELECT consumer, message_id, recorded_at, tenant_id FROM inbox_messages {sorted}
    WHERE state = 'p' AND recorded_at > CAST(unixepoch('subsec') * 1000000 AS INTEGER) - 86400000000 AND recorded_at <= ?2
      AND (recorded_at, consumer, message_id) < (?2, ?3, ?4)
    ORDER BY recorded_at DESC, consumer DESC, message_id DESC LIMIT ?5
)
SELECT 0, h.consumer AS consumer, '', h.message_id AS message_id, iif('canceled' IN (o.state, r.state), 'canceled', 'handled'), 0, '',
       h.recorded_at AS at, NULL, coalesce(o.erased_at, r.erased_at) IS NOT NULL, h.tenant_id
FROM looked AS h
LEFT JOIN inbox_stored AS o ON {seq o} = (SELECT s.seq FROM inbox_stored AS s WHERE s.consumer = h.consumer AND s.message_id = h.message_id)
LEFT JOIN inbox_stored AS r ON {seq r} = (SELECT s.seq FROM inbox_stored AS s WHERE s.consumer = {retry_queue h.consumer} AND s.message_id = h.message_id)
WHERE ?1 = '' OR h.consumer = ?1
UNION ALL
SELECT * FROM (SELECT 0, consumer, '', message_id, '', 0, '', recorded_at, NULL, false, ''
 FROM looked ORDER BY recorded_at DESC, consumer DESC, message_id DESC LIMIT 1 OFFSET ?5 - 1)
ORDER BY at DESC, consumer DESC, message_id DESC;

-- name: read_inbox_message
SELECT o.seq, o.consumer, o.topic, o.message_id, o.state, o.rejections, coalesce(o.last_error, ''),
       o.due_at, o.lease_until, o.erased_at IS NOT NULL,
       o.tenant_id, coalesce(o.idempotency_key, ''), coalesce(o.ordering_key, ''), coalesce(o.content_type, ''), coalesce(o.source, ''), coalesce(o.lease_owner, ''),
       o.metadata, o.occurred_at,
       iif(o.stripped, NULL, o.finished_at), length(CAST(o.payload AS BLOB)), CASE WHEN ?2 THEN o.payload END
FROM inbox_stored AS o WHERE o.seq = ?1;

-- name: list_outbox_finished
WITH looked AS MATERIALIZED (
    {finished_before SELECT {finished_columns} FROM outbox_messages WHERE state = ?1}
    UNION ALL
    {finished_before SELECT {finished_columns} FROM outbox_messages WHERE ?1 = 'forwarded' AND state = 'canceled'}
    ORDER BY finished_at DESC, seq DESC LIMIT ?8
)
SELECT o.seq, '', o.topic, o.message_id, o.state, o.rejections, coalesce(o.last_error, ''), o.finished_at AS at, NULL, o.erased_at IS NOT NULL, o.tenant_id
FROM looked AS o
WHERE ?2 = '' AND (?3 = '' OR o.topic = ?3) AND (?4 = '' OR instr(o.last_error, ?4) > 0)
UNION ALL
SELECT * FROM (SELECT seq, '', '', '', '', 0, '', finished_at, NULL, false, '' FROM looked ORDER BY finished_at DESC, seq DESC LIMIT 1 OFFSET ?8 - 1)
ORDER BY at DESC, seq DESC;

-- name: list_outbox_unfinished
WITH looked AS MATERIALIZED (
    SELECT * FROM (
        SELECT * FROM (SELECT seq, topic, message_id, state, rejections, last_error, due_at, lease_until, tenant_id FROM outbox_messages
         WHERE ?9 <> '' AND ?1 = 'pending' AND state = 'pending' AND ordering_key IS NULL
           AND (due_at, seq) > (max(?6, CASE WHEN ?5 THEN CAST(unixepoch('subsec') * 1000000 AS INTEGER) ELSE ?6 END), ?7)
           AND due_at <= CASE WHEN ?5 THEN 9223372036854775807 ELSE CAST(unixepoch('subsec') * 1000000 AS INTEGER) END
         ORDER BY due_at, seq LIMIT ?8)
        UNION ALL
        SELECT * FROM (SELECT seq, topic, message_id, state, rejections, last_error, due_at, lease_until, tenant_id FROM outbox_messages AS s
         WHERE {by_index s} AND ?1 = 'leased' AND state = 'leased' AND ordering_key IS NULL ORDER BY lease_until, seq LIMIT 10000)
        UNION ALL
        SELECT * FROM (SELECT seq, topic, message_id, state, rejections, last_error, due_at, lease_until, tenant_id FROM outbox_messages AS s
         WHERE {keyed_page} LIMIT ?8)
    ) AS o
    WHERE o.state = ?1 AND (o.state = 'leased' OR (o.due_at > CAST(unixepoch('subsec') * 1000000 AS INTEGER)) = ?5)
      AND (o.due_at, o.seq) > (?6, ?7)
    ORDER BY o.due_at, o.seq LIMIT ?8
)
SELECT o.seq, '', o.topic, o.message_id, o.state, o.rejections, coalesce(o.last_error, ''), o.due_at AS at, o.lease_until, false, o.tenant_id
FROM looked AS o
WHERE ?2 = '' AND (?3 = '' OR o.topic = ?3) AND (?4 = '' OR instr(o.last_error, ?4) > 0)
UNION ALL
SELECT * FROM (SELECT seq, '', '', '', '', 0, '', due_at, NULL, false, '' FROM looked ORDER BY due_at, seq LIMIT 1 OFFSET ?8 - 1)
ORDER BY at, seq;

-- name: read_outbox_message
SELECT o.seq, '', o.topic, o.message_id, o.state, o.rejections, coalesce(o.last_error, ''),
       o.due_at, o.lease_until, o.erased_at IS NOT NULL,
       o.tenant_id, coalesce(o.idempotency_key, ''), coalesce(o.ordering_key, ''), coalesce(o.content_type, ''), coalesce(o.source, ''), coalesce(o.lease_owner, ''),
       o.metadata, o.occurred_at,
       o.finished_at, length(CAST(o.payload AS BLOB)), CASE WHEN ?2 THEN o.payload END
FROM outbox_messages AS o WHERE o.seq = ?1;

-- name: read_inbox_last_number
SELECT coalesce(max(seq), 0) FROM inbox_stored;

-- name: read_outbox_last_number
SELECT coalesce(max(seq), 0) FROM outbox_messages;

-- The size of the payload in bytes. SQLite does not load a blob to return its length, unless the
-- blob is cast.
-- part: payload_size
CASE WHEN typeof(o.payload) = 'blob' THEN length(o.payload) ELSE length(CAST(o.payload AS BLOB)) END

-- part: preview_fits
({payload_size} <= ?3 AND (NOT ?4 OR length(CAST(o.metadata AS BLOB)) <= ?3))

-- part: preview
o.topic, o.message_id, {payload_size}, {preview_fits},
       CASE WHEN {preview_fits} THEN substr(CAST(o.payload AS BLOB), 1, ?2) END, CASE WHEN ?4 AND {preview_fits} THEN o.metadata ELSE '' END

-- name: read_inbox_previews
SELECT o.seq, o.consumer, {preview}
FROM json_each(?1) AS g CROSS JOIN inbox_stored AS o WHERE {seq o} = g.value;

-- name: read_outbox_previews
SELECT o.seq, '', {preview}
FROM json_each(?1) AS g CROSS JOIN outbox_messages AS o WHERE {seq o} = g.value;

-- name: find_next_outbox_topic
SELECT topic FROM outbox_messages WHERE topic >= ?1 ORDER BY topic LIMIT 1;
