-- Statements of package retention, which purges the inbox and measures the purge's lag, for MySQL and
-- MariaDB.
-- The contracts are in ../postgres/inbox_retention.sql.
--
-- The notes at the top of purge.sql apply here too.

-- The table that this file's statements work on. Shared SQL fragments in parts.sql refer to it as
-- {table}.
-- part: table
inbox_stored

-- part: inbox_rows
(SELECT COUNT(*) FROM inbox_messages AS m FORCE INDEX (PRIMARY) WHERE m.consumer = o.consumer AND m.message_id = o.message_id)

-- The expired inbox rows h after the cursor.
-- part: expired_inbox
FROM inbox_messages AS h FORCE INDEX (inbox_messages_age)
    WHERE state = 'p' AND recorded_at >= {purge_cursor $3} AND recorded_at < $1

-- part: key_unneeded
(h.idempotency_key IS NULL OR (
    SELECT 1 FROM inbox_stored AS u FORCE INDEX (inbox_stored_failed_key)
    WHERE u.idempotency_key = h.idempotency_key AND (u.state = 'dead' OR {is_retry_queue u.consumer})
      AND {last_segment {owner u.consumer}} = {last_segment h.consumer}
      AND (SELECT 1 FROM inbox_messages AS m WHERE (m.consumer, m.message_id) = ({owner u.consumer}, u.message_id) AND {same_message u}) IS NULL
    LIMIT 1) IS NULL)

-- part: other_id
({1}.metadata LIKE '%"watermill-inbox-delivered":"%"generated_id_":true%' OR {1}.metadata LIKE '%"watermill-inbox-delivered":"%"inner_id_":%')

-- Expands $1, a JSON array of deleted inbox rows, into the table m.
-- part: gone
JSON_TABLE($1, '$[*]' COLUMNS (consumer VARBINARY(255) PATH '$.consumer', id VARBINARY(255) PATH '$.id',
    tenant_id VARBINARY(255) PATH '$.tenant_id', idempotency_key VARBINARY(255) PATH '$.idempotency_key', digest BIGINT PATH '$.digest')) AS m

-- part: is_listed
(SELECT COUNT(*) FROM JSON_TABLE({1}, '$[*]' COLUMNS (name VARBINARY(255) PATH '$')) AS c WHERE c.name = {owner o.consumer}) > 0

-- Returns the stored rows that lock_finished has collected.
-- part: select_stored
SELECT o.finished_at, o.seq, IF(o.state = 'canceled' OR o.erased_at IS NOT NULL, {inbox_rows}, 0)
FROM {seqs @inbox_gone} {row inbox_stored} {lock o}

-- name: read_clock
SELECT {now};

-- name: purge_inbox_rows
{whole} SELECT {as_messages} INTO @inbox_gone
FROM (SELECT consumer, message_id {expired_inbox} AND {not_stored_formerly} AND {key_unneeded}
      ORDER BY recorded_at LIMIT $2 FOR UPDATE SKIP LOCKED) AS old;
SELECT m.recorded_at, 0, m.consumer, m.message_id, m.tenant_id, m.idempotency_key, m.digest, m.had_success IS TRUE, m.hook_skipped IS TRUE
FROM {found @inbox_gone} STRAIGHT_JOIN inbox_messages AS m {of_found m} {lock m};
DELETE m, k FROM {found @inbox_gone} STRAIGHT_JOIN inbox_messages AS m {of_found m}
{with_key};

-- name: delete_related
DELETE f FROM {gone}
STRAIGHT_JOIN inbox_failures AS f FORCE INDEX (PRIMARY) ON f.consumer = m.consumer AND f.message_id = m.id
WHERE (SELECT COUNT(*) FROM inbox_stored AS r FORCE INDEX (inbox_stored_id) WHERE r.consumer = {retry_queue f.consumer} AND r.message_id = f.message_id) = 0;
DELETE o FROM {gone}
STRAIGHT_JOIN inbox_stored AS o FORCE INDEX (inbox_stored_id) ON o.consumer = m.consumer AND o.message_id = m.id
WHERE o.stripped OR (o.state = 'dead' AND {same_message o});

-- name: lock_remaining_dead
SELECT o.seq FROM {gone}
STRAIGHT_JOIN inbox_stored AS o FORCE INDEX (inbox_stored_id) ON o.consumer = m.consumer AND o.message_id = m.id
WHERE o.state = 'dead' {lock o};

-- name: delete_retries
DELETE o FROM {gone}
STRAIGHT_JOIN inbox_stored AS o FORCE INDEX (inbox_stored_id) ON o.consumer = {retry_queue m.consumer} AND o.message_id = m.id
WHERE {same_message o};

-- No index has only the copies, so it reads the dead rows and the retry queues.
-- name: list_rows_with_other_id
{whole} {select_deep} o.consumer, o.message_id, o.metadata FROM inbox_stored AS o FORCE INDEX (inbox_stored_finished) WHERE o.state = 'dead' AND {other_id o}
UNION ALL
SELECT o.consumer, o.message_id, o.metadata FROM {queues}
STRAIGHT_JOIN inbox_stored AS o FORCE INDEX (inbox_stored_id) ON o.consumer = k.consumer WHERE {is_retry_queue k.consumer} AND {other_id o};

-- name: lock_expired_stored
{lock_finished inbox_stored AS o FORCE INDEX (inbox_stored_finished) WHERE o.stripped = FALSE AND};
{select_stored};

-- name: lock_expired_stored_of
{lock_finished inbox_stored AS o FORCE INDEX (inbox_stored_finished) WHERE o.stripped = FALSE AND {is_listed $6} AND};
{select_stored};

-- name: strip_stored_rows
UPDATE {seqs $1} {row inbox_stored}
SET o.payload = '', o.metadata = '{}', o.content_type = NULL, o.source = NULL, o.ordering_key = NULL, o.last_error = NULL, o.stripped = TRUE;

-- name: delete_expired
DELETE o FROM {seqs $1} {row inbox_stored};

-- name: purge_stripped
{lock_finished inbox_stored AS o FORCE INDEX (inbox_stored_finished) WHERE o.stripped = TRUE AND {inbox_rows} = 0 AND};
SELECT o.finished_at, o.seq FROM {seqs @inbox_gone} {row inbox_stored} {lock o};
DELETE o FROM {seqs @inbox_gone} {row inbox_stored};

-- name: purge_failures
{whole} SELECT {as_messages} INTO @inbox_gone FROM (
    SELECT consumer, message_id FROM inbox_failures FORCE INDEX (inbox_failures_age)
    WHERE last_failed_at >= {purge_cursor $3} AND last_failed_at < $1 ORDER BY last_failed_at LIMIT $2 FOR UPDATE SKIP LOCKED) AS old;
SELECT f.last_failed_at, 0 FROM {found @inbox_gone} STRAIGHT_JOIN inbox_failures AS f {of_found f} {lock f};
DELETE f FROM {found @inbox_gone} STRAIGHT_JOIN inbox_failures AS f {of_found f};

-- name: find_oldest_inbox_row
SELECT h.recorded_at FROM (
    SELECT recorded_at, consumer, message_id, idempotency_key FROM inbox_messages FORCE INDEX (inbox_messages_age)
    WHERE state = 'p' AND recorded_at >= {purge_cursor $2} AND recorded_at < $1 ORDER BY recorded_at LIMIT 1000) AS h
WHERE {key_unneeded} AND {not_stored_formerly} ORDER BY h.recorded_at LIMIT 1;

-- name: find_oldest_stored
SELECT finished_at FROM inbox_stored FORCE INDEX (inbox_stored_finished)
WHERE state = $3 AND stripped = FALSE AND finished_at >= {purge_cursor $2} AND finished_at < $1 ORDER BY finished_at LIMIT 1;

-- name: find_oldest_stored_of
SELECT o.finished_at FROM (
    SELECT finished_at, consumer FROM inbox_stored FORCE INDEX (inbox_stored_finished)
    WHERE state = $3 AND stripped = FALSE AND finished_at >= {purge_cursor $2} AND finished_at < $1 ORDER BY finished_at LIMIT 1000) AS o
WHERE {is_listed $4} ORDER BY o.finished_at LIMIT 1;

-- name: find_oldest_failure
SELECT last_failed_at FROM inbox_failures FORCE INDEX (inbox_failures_age)
WHERE last_failed_at >= {purge_cursor $2} AND last_failed_at < $1 ORDER BY last_failed_at LIMIT 1;

-- Deletes old rows from inbox_stored_numbers, which gains a row for each reserved block of sequence
-- numbers. The newest row is kept.
--
-- Arguments: $1 maximum number of rows to delete.
-- name: purge_numbers
{purge_numbers};

-- name: scan_dead
SELECT finished_at, seq, digest IS NULL FROM inbox_stored FORCE INDEX (inbox_stored_finished)
WHERE state = 'dead' AND stripped = FALSE AND (finished_at > $1 OR finished_at = $1 AND seq > $2) ORDER BY finished_at, seq LIMIT $3;

-- name: scan_retries
SELECT message_id, seq, digest IS NULL FROM inbox_stored FORCE INDEX (inbox_stored_id) WHERE consumer = $1 AND message_id > $2 ORDER BY message_id LIMIT $3;

-- name: lock_idle
SELECT o.seq FROM {seqs $1} {row inbox_stored} WHERE o.state IN ('dead', 'accepted') {lock o} SKIP LOCKED;
