-- Statements that purge the outbox, the recorded attempts and the activity counts from a cursor, and
-- measure the purge's lag, for SQLite.
-- The contracts are in ../postgres/purge.sql.

-- name: read_clock
SELECT {now};

-- name: purge_outbox_rows
DELETE FROM outbox_messages AS gone WHERE {seq gone} IN (
    SELECT o.seq FROM outbox_messages AS o INDEXED BY outbox_messages_finished WHERE {finished_chunk})
RETURNING CAST(finished_at AS INTEGER), seq;

-- name: purge_counts
DELETE FROM inbox_schema_activity
WHERE {selective box = ?4} AND {selective minutes = ?5} AND (minute_at, name) IN (
    SELECT a.minute_at, a.name FROM inbox_schema_activity AS a
    CROSS JOIN (SELECT name, max(minute_at) AS minute_at FROM inbox_schema_activity WHERE box = ?4 AND {selective minutes = 60} GROUP BY name) AS l
    WHERE {selective a.box = ?4} AND a.minutes = ?5 AND a.minute_at >= {purge_cursor ?3} AND a.minute_at < ?1
      AND l.name = a.name AND a.minute_at < l.minute_at
    ORDER BY a.minute_at LIMIT ?2)
RETURNING CAST(minute_at AS INTEGER), 0;

-- The + makes the planner use the index on failed_at instead of the primary key.
-- name: purge_attempts
WITH old AS MATERIALIZED (
    SELECT rowid AS id, failed_at AS at FROM inbox_schema_attempts
    WHERE +box = ?4 AND failed_at >= {purge_cursor ?3} AND failed_at < ?1 ORDER BY failed_at LIMIT ?2
)
DELETE FROM inbox_schema_attempts WHERE {in_old failed_at}
RETURNING CAST(failed_at AS INTEGER), 0;

-- name: find_oldest_outbox_row
SELECT CAST(finished_at AS INTEGER) FROM outbox_messages INDEXED BY outbox_messages_finished
WHERE state = ?3 AND finished_at >= {purge_cursor ?2} AND finished_at < ?1 ORDER BY finished_at LIMIT 1;
