-- Statements that store the progress of recurring messages, for SQLite.
-- The contracts are in ../postgres/recurring.sql.

-- name: read_progress
SELECT {now}, (SELECT done_until FROM outbox_messages_schedules WHERE name = ?1);

-- name: insert_progress
INSERT INTO outbox_messages_schedules (name, done_until) VALUES (?1, ?2)
ON CONFLICT (name) DO NOTHING RETURNING 'started';

-- name: advance_progress
UPDATE outbox_messages_schedules SET done_until = ?3 WHERE name = ?1 AND done_until < ?2;
