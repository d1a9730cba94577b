-- The statement of package hookrecord, for PostgreSQL.
--
-- A hook record is an inbox row under the consumer name of a dead hook. It shows that the hook has
-- committed for a message, or that the message's leased handler has succeeded.

-- Sets or clears had_success in a hook record.
--
-- Arguments: $1 consumer name of the dead hook, $2 message ID, $3 had_success, $4 whether to set
-- hook_skipped too.
-- name: mark_hook_record
UPDATE inbox_messages SET had_success = $3::boolean, hook_skipped = hook_skipped IS TRUE OR $4::boolean
WHERE consumer = $1 AND message_id = $2;
