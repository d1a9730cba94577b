-- The statement that makes outbox messages due early, for MySQL and MariaDB.
-- The contracts are in ../postgres/hasten.sql.

-- name: make_due_now
SELECT o.seq FROM {seqs $1} {row outbox_messages} WHERE o.state = 'pending' AND o.due_at > {now} {lock o};
UPDATE {seqs $1} {row outbox_messages} SET o.due_at = {now} WHERE o.state = 'pending' AND o.due_at > {now};
