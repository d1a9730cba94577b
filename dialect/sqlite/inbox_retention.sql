-- Statements of package retention, which purges the inbox and measures the purge's lag, for SQLite.
-- The contracts are in ../postgres/inbox_retention.sql.

-- part: unhandled
(u.state = 'dead' OR {is_retry_queue u.consumer})

-- part: key_unneeded
(h.idempotency_key IS NULL OR NOT EXISTS (
    SELECT 1 FROM inbox_stored AS u INDEXED BY inbox_stored_failed_key
    WHERE {failed u} AND {other_id u} IN (0, 1) AND u.idempotency_key = h.idempotency_key
      AND {unhandled} AND {last_segment {owner u.consumer}} = {last_segment h.consumer}
      AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = {owner u.consumer} AND m.message_id = u.message_id AND {same_message u})))

-- part: inbox_rows
(SELECT count(*) FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id)

-- The deleted inbox rows m in ?1.
-- part: gone
(SELECT value ->> 'consumer' AS consumer, value ->> 'id' AS id, value ->> 'tenant_id' AS tenant_id,
        value ->> 'idempotency_key' AS idempotency_key, value ->> 'digest' AS digest FROM json_each(?1)) AS m

-- Whether the row o is a row s that has the ID of a deleted inbox row m, and meets the condition {1}.
-- part: of_gone
{seq o} IN (SELECT (SELECT s.seq FROM inbox_stored AS s WHERE s.message_id = m.id AND {1}) FROM {gone})

-- part: is_listed
{owner o.consumer} IN (SELECT value FROM json_each({1}))

-- part: select_stored
SELECT CAST(o.finished_at AS INTEGER), o.seq, iif(o.state = 'canceled' OR o.erased_at IS NOT NULL, {inbox_rows}, 0)
FROM inbox_stored AS o INDEXED BY inbox_stored_finished WHERE o.stripped = 0

-- name: read_clock
SELECT {now};

-- name: purge_inbox_rows
WITH old AS MATERIALIZED (
    SELECT rowid AS id, recorded_at AS at FROM inbox_messages AS h
    WHERE state = 'p' AND recorded_at >= {purge_cursor ?3} AND recorded_at < ?1 AND {not_stored_formerly} AND {key_unneeded}
    ORDER BY recorded_at LIMIT ?2
)
DELETE FROM inbox_messages WHERE {in_old recorded_at}
RETURNING CAST(recorded_at AS INTEGER), 0, consumer, message_id, tenant_id, idempotency_key, digest, had_success IS TRUE, hook_skipped IS TRUE;

-- name: delete_related
DELETE FROM inbox_stored AS o WHERE {of_gone s.consumer = m.consumer AND (s.stripped OR (s.state = 'dead' AND {same_message s})) IS TRUE};

-- Deletes the failure records for delete_related, because a SQLite statement writes only one table.
-- name: delete_related_failures
DELETE FROM inbox_failures
WHERE rowid IN (SELECT (SELECT f.rowid FROM inbox_failures AS f WHERE f.consumer = m.consumer AND f.message_id = m.id) FROM {gone}
                WHERE (SELECT count(*) FROM inbox_stored AS r WHERE r.consumer = {retry_queue m.consumer} AND r.message_id = m.id) = 0);

-- name: lock_remaining_dead
SELECT o.seq FROM inbox_stored AS o WHERE {of_gone s.consumer = m.consumer AND (s.state = 'dead') IS TRUE};

-- name: delete_retries
DELETE FROM inbox_stored AS o WHERE {of_gone s.consumer = {retry_queue m.consumer} AND {same_message s}};

-- name: list_rows_with_other_id
SELECT consumer, message_id, metadata FROM inbox_stored AS u INDEXED BY inbox_stored_failed_key
WHERE {failed u} AND {other_id u} = 1 AND {unhandled};

-- name: lock_expired_stored
{select_stored} AND {finished_chunk};

-- name: lock_expired_stored_of
{select_stored} AND {is_listed ?6} AND {finished_chunk};

-- name: strip_stored_rows
UPDATE inbox_stored AS o
SET payload = x'', metadata = '{}', content_type = NULL, source = NULL, ordering_key = NULL, last_error = NULL, stripped = 1
WHERE {listed ?1};

-- name: delete_expired
DELETE FROM inbox_stored AS o WHERE {listed ?1};

-- name: purge_stripped
DELETE FROM inbox_stored AS gone WHERE {seq gone} IN (
    SELECT o.seq FROM inbox_stored AS o INDEXED BY inbox_stored_finished WHERE o.stripped = 1 AND {inbox_rows} = 0 AND {finished_chunk})
RETURNING CAST(finished_at AS INTEGER), seq;

-- name: purge_failures
WITH old AS MATERIALIZED (
    SELECT rowid AS id, last_failed_at AS at FROM inbox_failures
    WHERE last_failed_at >= {purge_cursor ?3} AND last_failed_at < ?1 ORDER BY last_failed_at LIMIT ?2
)
DELETE FROM inbox_failures WHERE {in_old last_failed_at}
RETURNING CAST(last_failed_at AS INTEGER), 0;

-- name: find_oldest_inbox_row
SELECT CAST(h.recorded_at AS INTEGER) FROM (
    SELECT recorded_at, state, consumer, message_id, idempotency_key FROM inbox_messages
    WHERE recorded_at >= {purge_cursor ?2} AND recorded_at < ?1 ORDER BY recorded_at LIMIT 1000) AS h
WHERE h.state = 'p' AND {key_unneeded} AND {not_stored_formerly} ORDER BY h.recorded_at LIMIT 1;

-- name: find_oldest_stored
SELECT CAST(finished_at AS INTEGER) FROM inbox_stored INDEXED BY inbox_stored_finished
WHERE state = ?3 AND stripped = 0 AND finished_at >= {purge_cursor ?2} AND finished_at < ?1 ORDER BY finished_at LIMIT 1;

-- name: find_oldest_stored_of
SELECT CAST(o.finished_at AS INTEGER) FROM (
    SELECT finished_at, consumer FROM inbox_stored INDEXED BY inbox_stored_finished
    WHERE state = ?3 AND stripped = 0 AND finished_at >= {purge_cursor ?2} AND finished_at < ?1 ORDER BY finished_at LIMIT 1000) AS o
WHERE {is_listed ?4} ORDER BY o.finished_at LIMIT 1;

-- name: find_oldest_failure
SELECT CAST(last_failed_at AS INTEGER) FROM inbox_failures WHERE last_failed_at >= {purge_cursor ?2} AND last_failed_at < ?1
ORDER BY last_failed_at LIMIT 1;

-- name: scan_dead
SELECT CAST(finished_at AS INTEGER), seq, digest IS NULL FROM inbox_stored INDEXED BY inbox_stored_finished
WHERE {selective state = 'dead'} AND stripped = 0 AND finished_at >= ?1 AND (finished_at > ?1 OR +seq > ?2) ORDER BY finished_at, seq LIMIT ?3;

-- name: scan_retries
SELECT message_id, seq, digest IS NULL FROM inbox_stored INDEXED BY inbox_stored_id WHERE consumer = ?1 AND message_id > ?2 ORDER BY message_id LIMIT ?3;

-- It locks no row, because the transaction has the database's write lock.
-- name: lock_idle
SELECT o.seq FROM inbox_stored AS o WHERE {listed ?1} AND o.state IN ('dead', 'accepted');
