-- The statement that makes outbox messages due early, for MySQL and MariaDB.

-- Makes scheduled or retrying outbox messages due immediately, and returns their sequence numbers.
-- Messages that are running, finished or already due are not changed.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: make_due_now
SELECT o.seq FROM {seqs $1} {row outbox_messages} WHERE o.state = 'pending' AND o.due_at > {now} {lock o};
UPDATE {seqs $1} {row outbox_messages} SET o.due_at = {now} WHERE o.state = 'pending' AND o.due_at > {now};
