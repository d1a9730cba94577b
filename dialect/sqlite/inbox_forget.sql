-- Statements of package forget, which deletes one consumer's inbox rows, for SQLite.
-- The contracts are in ../postgres/inbox_forget.sql.
--
-- A write transaction starts only after those of running handlers have ended.

-- name: list_rows_to_forget
SELECT m.message_id, m.state, CAST(m.recorded_at AS INTEGER),
       CASE WHEN coalesce(m.lease_until, (SELECT o.lease_until {stored_in ?1})) > {now} THEN 1 ELSE 0 END,
       coalesce((SELECT iif(o.state IN ('processed', 'canceled'), o.seq, 0) {stored_in ?1}), 0),
       coalesce((SELECT o.seq {stored_in ?4}), 0),
       m.tenant_id, m.idempotency_key, m.digest
FROM inbox_messages AS m {sorted}
WHERE m.consumer = ?1 AND {selective m.message_id > ?2} ORDER BY m.message_id LIMIT ?3;

-- The row o of the message m in the queue {1}.
-- part: stored_in
FROM inbox_stored AS o WHERE o.consumer = {1} AND o.message_id = m.message_id

-- name: lock_rows_to_forget
SELECT o.seq, o.state = 'canceled' OR o.erased_at IS NOT NULL
FROM inbox_stored AS o WHERE {listed ?1};

-- name: delete_stored_rows
DELETE FROM inbox_stored AS o WHERE {listed ?1};

-- Without the range and its estimates, statistics of an almost empty table would make a scan seem
-- cheapest.
-- name: delete_processed_inbox_rows
WITH listed AS MATERIALIZED (SELECT value ->> 'id' AS id FROM json_each(?1))
DELETE FROM inbox_messages
WHERE {selective consumer = ?1 ->> '$[0].consumer'} AND +message_id IN (SELECT id FROM listed) AND state = 'p'
  AND {selective message_id >= (SELECT min(id) FROM listed)} AND {selective message_id <= (SELECT max(id) FROM listed)};
