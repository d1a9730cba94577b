-- Statements that store the progress of recurring messages, for PostgreSQL.
--
-- In each statement, $1 is the schedule's name. Times are microseconds since the Unix epoch.

-- Returns the current time, and the schedule's done_until or NULL.
-- name: read_progress
SELECT (extract(epoch FROM clock_timestamp()) * 1000000)::bigint,
       (SELECT (extract(epoch FROM done_until) * 1000000)::bigint FROM outbox_messages_schedules WHERE name = $1::text);

-- Inserts a schedule with the done_until $2, unless the schedule exists.
-- name: insert_progress
INSERT INTO outbox_messages_schedules (name, done_until)
VALUES ($1::text, 'epoch'::timestamptz + $2::bigint * interval '1 microsecond')
ON CONFLICT (name) DO NOTHING RETURNING 'started';

-- Sets done_until to $3 if it is before $2. Of several concurrent transactions with the same $2,
-- only one changes the row.
-- name: advance_progress
UPDATE outbox_messages_schedules SET done_until = 'epoch'::timestamptz + $3::bigint * interval '1 microsecond'
WHERE name = $1::text AND done_until < 'epoch'::timestamptz + $2::bigint * interval '1 microsecond';
