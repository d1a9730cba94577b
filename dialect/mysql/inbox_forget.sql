-- Statements of package forget, which deletes one consumer's inbox rows, for MySQL and MariaDB.
-- The contracts are in ../postgres/inbox_forget.sql.
--
-- They run at Read Committed.

-- The next inbox rows of the consumer. The rows that reserve idempotency keys start with 0x00.
-- part: next_rows
FROM inbox_messages FORCE INDEX (PRIMARY)
      WHERE consumer = $1 AND message_id >= 0x01 AND message_id > $2 ORDER BY message_id LIMIT $3

-- The first step is a locking read, so it waits for the uncommitted rows of running handlers.
-- name: list_rows_to_forget
SELECT COUNT(*) INTO @inbox_count FROM (SELECT message_id {next_rows} FOR UPDATE) AS held;
SELECT m.message_id, m.state, m.recorded_at,
       CASE WHEN COALESCE(m.lease_until, (SELECT MAX(o.lease_until) {stored_in $1})) > {now} THEN 1 ELSE 0 END,
       COALESCE((SELECT MAX(IF(o.state IN ('processed', 'canceled'), o.seq, 0)) {stored_in $1}), 0),
       COALESCE((SELECT MAX(o.seq + 0) {stored_in $4}), 0),
       m.tenant_id, m.idempotency_key, m.digest
FROM (SELECT message_id, state, recorded_at, lease_until, tenant_id, idempotency_key, digest {next_rows}) AS m;

-- The rows o of the message m in the queue {1}.
-- part: stored_in
FROM inbox_stored AS o FORCE INDEX (inbox_stored_id) WHERE o.consumer = {1} AND o.message_id = m.message_id

-- name: lock_rows_to_forget
SELECT o.seq, o.state = 'canceled' OR o.erased_at IS NOT NULL
FROM {seqs $1} {row inbox_stored} {lock o};

-- name: delete_stored_rows
DELETE o FROM {seqs $1} {row inbox_stored};

-- name: delete_processed_inbox_rows
DELETE k FROM {messages $1} {processed_row} STRAIGHT_JOIN inbox_messages AS k FORCE INDEX (PRIMARY) ON k.consumer = m.consumer AND k.message_id = {key_of m};
DELETE m FROM {messages $1} {processed_row};

-- part: processed_row
STRAIGHT_JOIN inbox_messages AS m FORCE INDEX (PRIMARY) ON m.consumer = g.consumer AND m.message_id = g.id AND m.state = 'p'
