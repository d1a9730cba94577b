-- Statements that purge the outbox, the recorded attempts and the activity counts from a cursor, and
-- measure the purge's lag, for PostgreSQL.
--
-- They run after use_indexes. Times are microseconds since the Unix epoch.
--
-- A statement that deletes a chunk takes the oldest rows at or after the cursor, and skips rows that
-- another transaction has locked. It returns the time and sequence number of each row, or 0 if the
-- table has no sequence numbers. Its first arguments are:
--   $1  cutoff: rows before this time have expired
--   $2  maximum number of rows
--   $3  time of the cursor; 0 or less selects the start
--
-- A statement named find_oldest_… returns the time of the oldest deletable row, if there is one. Its first
-- arguments are $1 the cutoff and $2 the time of the cursor.
--
-- Rows are deleted by physical location. The location is the pair (tableoid, ctid), because users may
-- partition a table. The locations are passed as arrays, so that the planner expects few rows and
-- fetches them individually.

-- Returns the current time.
-- name: read_clock
SELECT {purge_micros now()};

-- Deletes a chunk of finished outbox rows.
--
-- Arguments: $4 sequence number of the cursor, $5 state.
-- name: purge_outbox_rows
WITH old AS MATERIALIZED (
    SELECT tableoid AS part, ctid AS place FROM outbox_messages
    WHERE state = $5::text AND (finished_at, seq) >= ({purge_cursor $3}, $4::bigint) AND finished_at < {purge_time $1}
    ORDER BY finished_at, seq LIMIT $2::bigint FOR UPDATE SKIP LOCKED
)
{delete_old outbox_messages} RETURNING {purge_micros m.finished_at}, m.seq;

-- Deletes a chunk of recorded attempts.
--
-- Arguments: $4 box.
-- name: purge_attempts
WITH old AS MATERIALIZED (
    SELECT tableoid AS part, ctid AS place FROM inbox_schema_attempts
    WHERE failed_at >= {purge_cursor $3} AND failed_at < {purge_time $1} AND (box = $4::text) IS TRUE
    ORDER BY failed_at LIMIT $2::bigint FOR UPDATE SKIP LOCKED
)
{delete_old inbox_schema_attempts} RETURNING {purge_micros m.failed_at}, 0;

-- Deletes a chunk of activity counts, except those of each name's last active hour.
--
-- Arguments: $4 box, $5 length of the counts' period in minutes (1 or 60).
-- name: purge_counts
WITH latest AS MATERIALIZED (
    SELECT jsonb_object_agg(name, hour) AS hours FROM (
        SELECT name, {purge_micros max(minute_at)} AS hour FROM inbox_schema_activity
        WHERE box = $4::text AND minutes = 60 AND minute_at >= {purge_cursor $3} GROUP BY name) AS l
), old AS MATERIALIZED (
    SELECT tableoid AS part, ctid AS place FROM inbox_schema_activity
    WHERE box = $4::text AND minutes = $5::int AND minute_at >= {purge_cursor $3} AND minute_at < {purge_time $1}
      AND {purge_micros minute_at} < ((SELECT hours FROM latest) ->> name)::bigint
    ORDER BY minute_at LIMIT $2::bigint FOR UPDATE SKIP LOCKED
)
{delete_old inbox_schema_activity} RETURNING {purge_micros m.minute_at}, 0;

-- Returns the finish time of the oldest expired outbox row.
--
-- Arguments: $3 state.
-- name: find_oldest_outbox_row
SELECT {purge_micros finished_at} FROM outbox_messages
WHERE state = $3::text AND finished_at >= {purge_cursor $2} AND finished_at < {purge_time $1}
ORDER BY finished_at LIMIT 1;
