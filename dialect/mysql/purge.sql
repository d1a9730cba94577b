-- Statements that purge from a cursor and measure the purge's lag, for MySQL and MariaDB. The
-- PostgreSQL file documents their arguments and results.
--
-- InnoDB reads a deleted index entry until no open snapshot needs it. The step that returns the rows
-- is a locking read, because the transaction's snapshot may be older than they are.

-- part: cursor
IF({1} > 0, {1}, -9223372036854775807)

-- Collects a chunk of the table {1} in @inbox_gone and locks it. $5 is the state.
-- part: lock_finished
{whole} SELECT JSON_ARRAYAGG(seq) INTO @inbox_gone FROM (
    SELECT seq FROM {1} FORCE INDEX ({1}_finished)
    WHERE state = $5 AND finished_at < $1 AND (finished_at > {cursor $3} OR finished_at = $3 AND seq >= $4)
    ORDER BY finished_at, seq LIMIT $2 FOR UPDATE SKIP LOCKED) AS old;
SELECT o.finished_at, o.seq FROM {seqs @inbox_gone} {row {1}} {lock o}

-- The hash of {1}, which lists a consumer name and an idempotency key. A collision only delays the
-- deletion of an unrelated row.
-- part: key_hash
CRC32(CONCAT_WS(' ', {1}))

-- The expired inbox rows h after the cursor.
-- part: expired_inbox
FROM inbox_messages AS h FORCE INDEX (inbox_messages_age)
    WHERE state = 'p' AND recorded_at >= {cursor $3} AND recorded_at < $1

-- True if no dead or retrying message needs the idempotency key of the inbox row h.
-- part: key_unneeded
(h.idempotency_key IS NULL OR (
    SELECT 1 FROM inbox_stored AS u FORCE INDEX (inbox_stored_failed_key)
    WHERE u.idempotency_key = h.idempotency_key AND (u.state = 'dead' OR {is_retry_queue u.consumer})
      AND {last_segment {owner u.consumer}} = {last_segment h.consumer} AND {taken {owner u.consumer}, u.message_id} IS NULL LIMIT 1) IS NULL)

-- Deletes the expired inbox rows h that meet the condition {1}.
-- part: delete_inbox
{whole} SELECT {as_messages} INTO @inbox_gone
FROM (SELECT consumer, message_id {expired_inbox} AND {not_stored_formerly} AND {1}
      ORDER BY recorded_at LIMIT $2 FOR UPDATE SKIP LOCKED) AS old;
SELECT m.recorded_at, 0, m.consumer, m.message_id FROM {found @inbox_gone} STRAIGHT_JOIN inbox_messages AS m {of_found m} {lock m};
DELETE m, k FROM {found @inbox_gone} STRAIGHT_JOIN inbox_messages AS m {of_found m}
{with_key}

-- Finds the first row h that meets the condition {1}, among 1,000 expired inbox rows.
-- part: oldest_inbox
SELECT h.recorded_at FROM (
    SELECT recorded_at, consumer, message_id, idempotency_key FROM inbox_messages FORCE INDEX (inbox_messages_age)
    WHERE state = 'p' AND recorded_at >= {cursor $2} AND recorded_at < $1 ORDER BY recorded_at LIMIT 1000) AS h
WHERE {1} AND {not_stored_formerly} ORDER BY h.recorded_at LIMIT 1

-- Expands @inbox_gone, and joins its attempts in the box $4 as a.
-- part: attempts
JSON_TABLE(@inbox_gone, '$[*]' COLUMNS (name VARBINARY(510) PATH '$[0]', id VARBINARY(510) PATH '$[1]', failed_at BIGINT PATH '$[2]')) AS g
STRAIGHT_JOIN inbox_schema_attempts AS a FORCE INDEX (PRIMARY)
ON a.box = $4 AND a.name = UNHEX(g.name) AND a.message_id = UNHEX(g.id) AND a.failed_at = g.failed_at

-- part: collect_attempts
{whole} SELECT JSON_ARRAYAGG(JSON_ARRAY(HEX(a.name), HEX(a.message_id), a.failed_at)) INTO @inbox_gone

-- name: clock
SELECT {now};

-- Without the indexes of migration 5, the statement collects the keys of all dead and retrying
-- messages if the chunk has an idempotency key. If the server truncates that list at
-- max_allowed_packet, the statement deletes only rows without a key.
-- name: delete_inbox
{delete_inbox {key_unneeded}};

-- name: lock_stored
{whole} SELECT JSON_ARRAYAGG(seq) INTO @inbox_gone FROM (
    SELECT seq FROM inbox_stored FORCE INDEX (inbox_stored_finished)
    WHERE state = 'processed' AND finished_at > 0 AND finished_at < $1 AND (finished_at > $3 OR finished_at = $3 AND seq >= $4)
    ORDER BY finished_at, seq LIMIT $2 FOR UPDATE SKIP LOCKED) AS old;
SELECT o.finished_at, o.seq, COALESCE((
    SELECT (SELECT COUNT(*) FROM inbox_messages AS m FORCE INDEX (PRIMARY) WHERE m.consumer = o.consumer AND m.message_id = o.message_id)
    FROM inbox_stored_marks AS k FORCE INDEX (PRIMARY)
    WHERE k.seq = o.seq AND (k.canceled_at >= o.finished_at OR k.erased_at IS NOT NULL AND LENGTH(o.payload) = 0 AND o.metadata = '{}')), 0)
FROM {seqs @inbox_gone} {row inbox_stored} {lock o};

-- name: delete_stored
{lock_finished inbox_stored};
DELETE o FROM {seqs @inbox_gone} {row inbox_stored};

-- name: delete_failures
{whole} SELECT {as_messages} INTO @inbox_gone FROM (
    SELECT consumer, message_id FROM inbox_failures FORCE INDEX (inbox_failures_age)
    WHERE last_failed_at >= {cursor $3} AND last_failed_at < $1 ORDER BY last_failed_at LIMIT $2 FOR UPDATE SKIP LOCKED) AS old;
SELECT f.last_failed_at, 0 FROM {found @inbox_gone} STRAIGHT_JOIN inbox_failures AS f {of_found f} {lock f};
DELETE f FROM {found @inbox_gone} STRAIGHT_JOIN inbox_failures AS f {of_found f};

-- name: delete_outbox
{lock_finished outbox_messages};
DELETE a, b FROM {seqs @inbox_gone} {row outbox_messages}
LEFT JOIN outbox_messages_ids AS a FORCE INDEX (PRIMARY) ON a.identity = CONCAT('i', o.topic, 0x00, o.message_id)
LEFT JOIN outbox_messages_ids AS b FORCE INDEX (PRIMARY) ON b.identity = CONCAT('k', o.tenant_id, 0x00, o.idempotency_key);
DELETE o FROM {seqs @inbox_gone} {row outbox_messages};

-- name: delete_attempts
{collect_attempts} FROM (
    SELECT name, message_id, failed_at FROM inbox_schema_attempts FORCE INDEX (inbox_schema_attempts_age)
    WHERE box = $4 AND failed_at >= {cursor $3} AND failed_at < $1 ORDER BY failed_at LIMIT $2) AS a;
{collect_attempts} FROM {attempts} {lock a} SKIP LOCKED;
SELECT a.failed_at, 0 FROM {attempts};
DELETE a FROM {attempts};

-- name: oldest_inbox
{oldest_inbox {key_unneeded}};

-- name: oldest_stored
SELECT finished_at FROM inbox_stored FORCE INDEX (inbox_stored_finished)
WHERE state = $3 AND finished_at > 0 AND finished_at >= $2 AND finished_at < $1 ORDER BY finished_at LIMIT 1;

-- name: oldest_failure
SELECT last_failed_at FROM inbox_failures FORCE INDEX (inbox_failures_age)
WHERE last_failed_at >= {cursor $2} AND last_failed_at < $1 ORDER BY last_failed_at LIMIT 1;

-- name: oldest_outbox
SELECT finished_at FROM outbox_messages FORCE INDEX (outbox_messages_finished)
WHERE state = $3 AND finished_at >= {cursor $2} AND finished_at < $1 ORDER BY finished_at LIMIT 1;
