-- The statement that makes outbox messages due early, for PostgreSQL.

-- Makes scheduled or retrying outbox messages due immediately, and returns their sequence numbers.
-- Messages that are running, finished or already due are not changed.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: make_due_now
UPDATE outbox_messages SET due_at = now()
WHERE seq = ANY (ARRAY(SELECT r::text::bigint FROM json_array_elements($1::text::json) AS r)) AND state = 'pending' AND due_at > now()
RETURNING seq;
