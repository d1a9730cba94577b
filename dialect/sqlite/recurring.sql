-- Statements that store the progress of recurring messages, for SQLite.
--
-- In each statement, ?1 is the schedule's name. Times are microseconds since the Unix epoch.

-- Returns the current time, and the schedule's done_until or NULL.
-- name: read_progress
SELECT {now}, (SELECT done_until FROM outbox_messages_schedules WHERE name = ?1);

-- Inserts a schedule with the done_until ?2, unless the schedule exists.
-- name: insert_progress
INSERT INTO outbox_messages_schedules (name, done_until) VALUES (?1, ?2)
ON CONFLICT (name) DO NOTHING RETURNING 'started';

-- Sets done_until to ?3 if it is before ?2. Of several concurrent transactions with the same ?2,
-- only one changes the row.
-- name: advance_progress
UPDATE outbox_messages_schedules SET done_until = ?3 WHERE name = ?1 AND done_until < ?2;
