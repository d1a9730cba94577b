-- Statements that purge from a cursor and measure the purge's lag, for SQLite. The PostgreSQL file
-- documents their arguments and results.
--
-- SQLite removes index entries immediately, so only the purges that pass over retained rows need a
-- cursor.

-- part: cursor
iif({1} > 0, {1}, -9223372036854775807)

-- Whether the stored row u is dead or in a retry queue.
-- part: unhandled
(u.state = 'dead' OR {is_retry_queue u.consumer})

-- True if no dead or retrying message needs the idempotency key of the inbox row h.
-- part: key_unneeded
(h.idempotency_key IS NULL OR NOT EXISTS (
    SELECT 1 FROM inbox_stored AS u INDEXED BY inbox_stored_failed_key
    WHERE {failed u} AND {other_id u} IN (0, 1) AND u.idempotency_key = h.idempotency_key
      AND {unhandled} AND {last_segment {owner u.consumer}} = {last_segment h.consumer}
      AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = {owner u.consumer} AND m.message_id = u.message_id)))

-- Whether a row is in the query old. {1} is its time. Without the range, statistics of an almost
-- empty table would make a scan seem cheapest.
-- part: in_old
rowid IN (SELECT id FROM old) AND {1} BETWEEN (SELECT min(at) FROM old) AND (SELECT max(at) FROM old)

-- Ends a WITH clause, and deletes the expired inbox rows h that meet the condition {1}.
-- part: delete_inbox
old AS MATERIALIZED (
    SELECT rowid AS id, recorded_at AS at FROM inbox_messages AS h
    WHERE state = 'p' AND recorded_at >= {cursor ?3} AND recorded_at < ?1 AND {not_stored_formerly} AND {1}
    ORDER BY recorded_at LIMIT ?2
)
DELETE FROM inbox_messages WHERE {in_old recorded_at}
RETURNING CAST(recorded_at AS INTEGER), 0, consumer, message_id

-- Finds the first row h that meets the condition {1}, among 1,000 expired inbox rows.
-- part: oldest_inbox
SELECT CAST(h.recorded_at AS INTEGER) FROM (
    SELECT recorded_at, state, consumer, message_id, idempotency_key FROM inbox_messages
    WHERE recorded_at >= {cursor ?2} AND recorded_at < ?1 ORDER BY recorded_at LIMIT 1000) AS h
WHERE h.state = 'p' AND {1} AND {not_stored_formerly} ORDER BY h.recorded_at LIMIT 1

-- Selects the rows in the state ?3 from a partial index on the states {1}. The estimates make the
-- planner search the index for ?3, instead of searching it for both states and sorting.
-- part: in_state
likelihood(state = ?3, 0.0) AND likelihood(state IN ({1}), 1.0)

-- name: clock
SELECT {now};

-- name: delete_inbox
WITH {delete_inbox {key_unneeded}};

-- Without the index, the store prefers list_copies, which a custom dialect can lack.
-- name: copies
SELECT consumer, message_id, metadata FROM inbox_stored AS u INDEXED BY inbox_stored_failed_key
WHERE {failed u} AND {other_id u} = 1 AND {unhandled};

-- The + makes the planner use the index on failed_at instead of the primary key.
-- name: delete_attempts
WITH old AS MATERIALIZED (
    SELECT rowid AS id, failed_at AS at FROM inbox_schema_attempts
    WHERE +box = ?4 AND failed_at >= {cursor ?3} AND failed_at < ?1 ORDER BY failed_at LIMIT ?2
)
DELETE FROM inbox_schema_attempts WHERE {in_old failed_at}
RETURNING CAST(failed_at AS INTEGER), 0;

-- name: oldest_inbox
{oldest_inbox {key_unneeded}};

-- name: oldest_stored
SELECT CAST(finished_at AS INTEGER) FROM inbox_stored
WHERE {in_state 'processed', 'dead'} AND finished_at >= max(?2, 1) AND finished_at < ?1 ORDER BY finished_at LIMIT 1;

-- name: oldest_failure
SELECT CAST(last_failed_at AS INTEGER) FROM inbox_failures WHERE last_failed_at >= {cursor ?2} AND last_failed_at < ?1
ORDER BY last_failed_at LIMIT 1;

-- name: oldest_outbox
SELECT CAST(finished_at AS INTEGER) FROM outbox_messages
WHERE {in_state 'forwarded', 'dead'} AND finished_at >= {cursor ?2} AND finished_at < ?1 ORDER BY finished_at LIMIT 1;
