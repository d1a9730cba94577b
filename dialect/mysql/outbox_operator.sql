-- Statements that find, list and edit outbox messages for an operator, for MySQL and MariaDB.
-- The contracts are in ../postgres/outbox_operator.sql.

-- The result columns of find_outbox_rows_by_id and find_outbox_row_by_key.
-- part: outbox_columns
o.topic, o.message_id, o.state, o.seq, o.tenant_id, COALESCE(o.idempotency_key, ''), o.rejections, COALESCE(o.last_error, ''),
       o.due_at, o.finished_at, o.lease_until, {now}, o.erased_at IS NOT NULL

-- The part of {1} before its first 0x00 byte. {1} is a value of outbox_messages_ids.identity, which
-- consists of the letter 'i', the topic, a 0x00 byte and the message ID. The result is therefore
-- 'i' plus the topic.
-- part: beginning
SUBSTRING_INDEX({1}, 0x00, 1)

-- The topics are read from outbox_messages_ids, whose primary key sorts by topic. That table has no other
-- index, so LIMIT 1 without ORDER BY returns the first identity of the next topic.
-- name: find_outbox_rows_by_id
{whole} WITH RECURSIVE sending (topic) AS (
    SELECT {beginning MIN(identity)} FROM outbox_messages_ids WHERE identity >= 'i' AND identity < 'j'
    UNION ALL
    SELECT (SELECT {beginning i.identity} FROM {anew '' AS nothing}
            STRAIGHT_JOIN outbox_messages_ids AS i FORCE INDEX (PRIMARY) ON i.identity >= CONCAT(k.topic, 0x01, a.nothing) LIMIT 1)
    FROM sending AS k WHERE k.topic < 'j'
)
{select_deep} {outbox_columns}
FROM sending AS k
STRAIGHT_JOIN outbox_messages_ids AS i FORCE INDEX (PRIMARY) ON i.identity = CONCAT(k.topic, 0x00, $1)
STRAIGHT_JOIN outbox_messages AS o FORCE INDEX (PRIMARY) ON o.seq = i.seq
WHERE k.topic < 'j'
ORDER BY 1, 4;

-- name: find_outbox_row_by_key
SELECT {outbox_columns}
FROM outbox_messages_ids AS i STRAIGHT_JOIN outbox_messages AS o FORCE INDEX (PRIMARY) ON o.seq = i.seq
WHERE i.identity = CONCAT('k', $1, 0x00, $2);

-- name: list_publish_errors
WITH dead AS (
    SELECT seq, 1 AS dead FROM outbox_messages FORCE INDEX (outbox_messages_finished) WHERE state = 'dead' ORDER BY finished_at DESC, seq DESC LIMIT $4
), free AS (
    SELECT seq, 0 AS dead FROM outbox_messages FORCE INDEX (outbox_messages_due) WHERE state = 'pending' AND ordering_key IS NULL ORDER BY due_at, seq LIMIT $4
), keyed AS (
    SELECT seq, 0 AS dead FROM outbox_messages FORCE INDEX (outbox_messages_order) WHERE lane >= '' ORDER BY lane, seq LIMIT $4
)
SELECT o.seq, o.topic, o.message_id, o.last_error, g.dead, LEAST(COALESCE(o.finished_at, o.due_at), {now}) AS at
FROM (SELECT * FROM dead UNION ALL SELECT * FROM free UNION ALL SELECT * FROM keyed) AS g {row outbox_messages}
WHERE (g.dead OR o.rejections > 0) AND o.last_error IS NOT NULL
  AND (LENGTH($1) = 0 OR o.topic = $1) AND (LENGTH($2) = 0 OR LOCATE($2, o.last_error) > 0) AND ($3 = 0 OR COALESCE(o.finished_at, o.due_at) <= {now} - $3)
UNION ALL SELECT 0, '', '', NULL, 1, NULL FROM dead HAVING COUNT(*) = $4
UNION ALL SELECT 0, '', '', NULL, 0, NULL FROM free HAVING COUNT(*) = $4
UNION ALL SELECT 0, '', '', NULL, 0, NULL FROM keyed HAVING COUNT(*) = $4
UNION ALL SELECT 1, '', '', NULL, 0, NULL FROM DUAL
WHERE (SELECT 1 FROM (SELECT * FROM free UNION ALL SELECT * FROM keyed) AS g {row outbox_messages} WHERE o.attempt > 0 LIMIT 1) IS NOT NULL
   OR (SELECT 1 FROM outbox_messages FORCE INDEX (outbox_messages_due) WHERE state = 'leased' AND ordering_key IS NULL LIMIT 1) IS NOT NULL
ORDER BY at DESC, seq;

-- name: make_due_now
SELECT o.seq FROM {seqs $1} {row outbox_messages} WHERE o.state = 'pending' AND o.due_at > {now} {lock o};
UPDATE {seqs $1} {row outbox_messages} SET o.due_at = {now} WHERE o.state = 'pending' AND o.due_at > {now};

-- name: lock_outbox_dead
UPDATE outbox_messages {hold_dead};

-- The topic under which the original of an edited outbox message o is saved: its topic plus the
-- suffix $2. The original topic is truncated if the result would exceed 255 bytes.
-- part: copied
CONCAT(LEFT(o.topic, 255 - LENGTH($2)), $2)

-- name: save_outbox_original
{number_in outbox_messages};
INSERT INTO outbox_messages_ids (identity, seq)
SELECT CONCAT('i', {copied}, 0x00, o.message_id), {first} FROM outbox_messages AS o
WHERE o.seq = $1 AND NOT EXISTS (SELECT 1 FROM outbox_messages_ids AS i WHERE i.identity = CONCAT('i', {copied}, 0x00, o.message_id));
INSERT INTO outbox_messages (seq, topic, message_id, tenant_id, ordering_key, payload, metadata, content_type, source, occurred_at,
                             rejections, last_error, state, due_at, finished_at)
SELECT i.seq, {copied}, o.message_id, o.tenant_id, o.ordering_key, o.payload, o.metadata, o.content_type, o.source, o.occurred_at,
       o.rejections, CONCAT($3, o.last_error), 'forwarded', {now}, {original_until}
FROM outbox_messages AS o STRAIGHT_JOIN outbox_messages_ids AS i FORCE INDEX (PRIMARY) ON i.identity = CONCAT('i', {copied}, 0x00, o.message_id)
WHERE o.seq = $1 AND i.seq = {first};

-- name: edit_outbox_dead
UPDATE outbox_messages {change_dead};
