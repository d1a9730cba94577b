-- Statements that edit a dead message before it is replayed or requeued, for SQLite.
-- The contracts are in ../postgres/edit.sql.

-- name: lock_inbox_dead
UPDATE inbox_stored SET attempt = attempt WHERE seq = ?1 AND state = 'dead';

-- name: save_inbox_original
INSERT INTO inbox_stored (consumer, topic, message_id, tenant_id, idempotency_key, ordering_key, payload, metadata, content_type, source, occurred_at,
                          rejections, last_error, state, due_at, finished_at)
SELECT o.consumer || ?2, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key, o.payload, o.metadata, o.content_type, o.source, o.occurred_at,
       o.rejections, ?3 || o.last_error, 'processed', CAST(unixepoch('subsec') * 1000000 AS INTEGER), CAST(unixepoch('subsec') * 1000000 AS INTEGER) + 2592000000000
FROM inbox_stored AS o
WHERE o.seq = ?1 AND NOT EXISTS (SELECT 1 FROM inbox_stored AS k WHERE k.consumer = o.consumer || ?2 AND k.message_id = o.message_id);

-- name: edit_inbox_dead
UPDATE inbox_stored SET payload = coalesce(?2, payload), metadata = coalesce(?3, metadata) WHERE seq = ?1 AND state = 'dead';

-- name: read_inbox_original
SELECT o.seq, o.consumer, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key, o.payload, o.metadata, o.content_type, o.source,
       o.occurred_at,
       o.rejections, o.last_error, o.due_at
FROM inbox_stored AS o WHERE o.seq = ?1 AND o.state = 'processed' AND instr(o.consumer, ?2) > 0;

-- name: lock_outbox_dead
UPDATE outbox_messages SET attempt = attempt WHERE seq = ?1 AND state = 'dead';

-- name: save_outbox_original
INSERT INTO outbox_messages (topic, message_id, tenant_id, ordering_key, payload, metadata, content_type, source, occurred_at,
                             rejections, last_error, state, due_at, finished_at)
SELECT o.topic || ?2, o.message_id, o.tenant_id, o.ordering_key, o.payload, o.metadata, o.content_type, o.source, o.occurred_at,
       o.rejections, ?3 || o.last_error, 'forwarded', CAST(unixepoch('subsec') * 1000000 AS INTEGER), CAST(unixepoch('subsec') * 1000000 AS INTEGER) + 2592000000000
FROM outbox_messages AS o
WHERE o.seq = ?1 AND NOT EXISTS (SELECT 1 FROM outbox_messages AS k WHERE k.topic = o.topic || ?2 AND k.message_id = o.message_id);

-- name: edit_outbox_dead
UPDATE outbox_messages SET payload = coalesce(?2, payload), metadata = coalesce(?3, metadata) WHERE seq = ?1 AND state = 'dead';
