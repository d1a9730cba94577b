-- The statement of package hookrecord, for SQLite.
-- The contracts are in ../postgres/inbox_hookrecord.sql.

-- name: mark_hook_record
UPDATE inbox_messages SET had_success = ?3, hook_skipped = hook_skipped IS TRUE OR ?4
WHERE consumer = ?1 AND message_id = ?2;
