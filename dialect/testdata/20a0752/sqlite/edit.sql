-- Statements that change a dead message before it goes again, for SQLite. A copy of it as it was stays beside it, under a name of
-- its own and finished, so that nobody claims it, and the purge takes it after 30 days. The table names are the defaults; the library puts
-- the configured ones in their place.

-- Locks a dead message of the inbox. ?1 number.
-- name: hold_dead
UPDATE inbox_stored SET attempt = attempt WHERE seq = ?1 AND state = 'dead';

-- Keeps it as it was, unless there is a copy of that name. ?1 number, ?2 what its consumer's name ends with in the copy, ?3 who changes it, in a line
-- of its own.
-- name: keep_as_was
INSERT INTO inbox_stored (consumer, topic, message_id, tenant_id, idempotency_key, ordering_key, payload, metadata, content_type, source, occurred_at,
                          rejections, last_error, state, due_at, finished_at)
SELECT o.consumer || ?2, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key, o.payload, o.metadata, o.content_type, o.source, o.occurred_at,
       o.rejections, ?3 || o.last_error, 'processed', CAST(unixepoch('subsec') * 1000000 AS INTEGER), CAST(unixepoch('subsec') * 1000000 AS INTEGER) + 2592000000000
FROM inbox_stored AS o
WHERE o.seq = ?1 AND NOT EXISTS (SELECT 1 FROM inbox_stored AS k WHERE k.consumer = o.consumer || ?2 AND k.message_id = o.message_id);

-- ?1 number, ?2 payload or NULL, ?3 metadata or NULL.
-- name: edit
UPDATE inbox_stored SET payload = coalesce(?2, payload), metadata = coalesce(?3, metadata) WHERE seq = ?1 AND state = 'dead';

-- A copy as it was, as list_dead of dead.sql has it; it died when it was due. ?1 number, ?2 what the copies' names hold.
-- name: read_as_was
SELECT o.seq, o.consumer, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key, o.payload, o.metadata, o.content_type, o.source,
       o.occurred_at,
       o.rejections, o.last_error, o.due_at
FROM inbox_stored AS o WHERE o.seq = ?1 AND o.state = 'processed' AND instr(o.consumer, ?2) > 0;

-- The same for the outbox, where the copy's name is its topic's.
-- name: hold_dead_staged
UPDATE outbox_messages SET attempt = attempt WHERE seq = ?1 AND state = 'dead';

-- name: keep_as_was_staged
INSERT INTO outbox_messages (topic, message_id, tenant_id, ordering_key, payload, metadata, content_type, source, occurred_at,
                             rejections, last_error, state, due_at, finished_at)
SELECT o.topic || ?2, o.message_id, o.tenant_id, o.ordering_key, o.payload, o.metadata, o.content_type, o.source, o.occurred_at,
       o.rejections, ?3 || o.last_error, 'forwarded', CAST(unixepoch('subsec') * 1000000 AS INTEGER), CAST(unixepoch('subsec') * 1000000 AS INTEGER) + 2592000000000
FROM outbox_messages AS o
WHERE o.seq = ?1 AND NOT EXISTS (SELECT 1 FROM outbox_messages AS k WHERE k.topic = o.topic || ?2 AND k.message_id = o.message_id);

-- name: edit_staged
UPDATE outbox_messages SET payload = coalesce(?2, payload), metadata = coalesce(?3, metadata) WHERE seq = ?1 AND state = 'dead';
