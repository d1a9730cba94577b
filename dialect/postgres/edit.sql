-- Statements that edit a dead message before it is replayed or requeued, for PostgreSQL. The
-- library replaces the default table names with the configured ones.
--
-- The original is kept as a copy in the same table, with a suffix on its consumer (inbox) or topic
-- (outbox). The copy is stored as processed or published, so it is never claimed. Its finish time
-- is 30 days in the future, so it is purged after 30 days plus the retention for that state, or
-- never if that purge is disabled.

-- Locks a dead inbox message for editing. It affects no row if the message is not dead.
--
-- Arguments: $1 sequence number.
-- name: hold_dead
UPDATE inbox_stored SET attempt = attempt WHERE seq = $1::bigint AND state = 'dead';

-- Stores a copy of an inbox message before it is edited. It inserts nothing if a copy with this
-- suffix already exists, and the caller then tries the next suffix.
--
-- Arguments:
--   $1  sequence number
--   $2  suffix for the copy's consumer
--   $3  editor's name and a newline, which are prepended to the copy's last error
-- name: keep_as_was
INSERT INTO inbox_stored (consumer, topic, message_id, tenant_id, idempotency_key, ordering_key, payload, metadata, content_type, source, occurred_at,
                          rejections, last_error, state, due_at, finished_at)
SELECT o.consumer || $2::text, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key, o.payload, o.metadata, o.content_type, o.source, o.occurred_at,
       o.rejections, $3::text || o.last_error, 'processed', now(), now() + interval '30 days'
FROM inbox_stored AS o
WHERE o.seq = $1::bigint AND NOT EXISTS (SELECT FROM inbox_stored AS k WHERE k.consumer = o.consumer || $2::text AND k.message_id = o.message_id);

-- Replaces the payload, the metadata or both of a dead inbox message.
--
-- Arguments:
--   $1  sequence number
--   $2  new payload, or NULL to keep it
--   $3  new metadata, or NULL to keep it
-- name: edit
UPDATE inbox_stored SET payload = coalesce($2::bytea, payload), metadata = coalesce($3::text, metadata) WHERE seq = $1::bigint AND state = 'dead';

-- Returns the original of an edited inbox message, with the same columns as list_dead in dead.sql.
-- The last column is the time of the edit, which the copy stores in due_at.
--
-- Arguments:
--   $1  sequence number of the copy
--   $2  text that the consumer of every copy contains (rowformat.OriginalMark)
-- name: read_as_was
SELECT o.seq, o.consumer, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key, o.payload, o.metadata, o.content_type, o.source,
       (extract(epoch FROM CASE WHEN isfinite(o.occurred_at) THEN least(o.occurred_at, '9999-12-31') END) * 1000000)::bigint,
       o.rejections, o.last_error, (extract(epoch FROM o.due_at) * 1000000)::bigint
FROM inbox_stored AS o WHERE o.seq = $1::bigint AND o.state = 'processed' AND strpos(o.consumer, $2::text) > 0;

-- Locks a dead outbox message for editing. It affects no row if the message is not dead.
--
-- Arguments: $1 sequence number.
-- name: hold_dead_staged
UPDATE outbox_messages SET attempt = attempt WHERE seq = $1::bigint AND state = 'dead';

-- Stores a copy of an outbox message before it is edited. It inserts nothing if a copy with this
-- suffix already exists, and the caller then tries the next suffix. The copy has no idempotency
-- key, because keys are unique in the outbox.
--
-- Arguments:
--   $1  sequence number
--   $2  suffix for the copy's topic
--   $3  editor's name and a newline, which are prepended to the copy's last error
-- name: keep_as_was_staged
INSERT INTO outbox_messages (topic, message_id, tenant_id, ordering_key, payload, metadata, content_type, source, occurred_at,
                             rejections, last_error, state, due_at, finished_at)
SELECT o.topic || $2::text, o.message_id, o.tenant_id, o.ordering_key, o.payload, o.metadata, o.content_type, o.source, o.occurred_at,
       o.rejections, $3::text || o.last_error, 'forwarded', now(), now() + interval '30 days'
FROM outbox_messages AS o
WHERE o.seq = $1::bigint AND NOT EXISTS (SELECT FROM outbox_messages AS k WHERE k.topic = o.topic || $2::text AND k.message_id = o.message_id);

-- Replaces the payload, the metadata or both of a dead outbox message.
--
-- Arguments:
--   $1  sequence number
--   $2  new payload, or NULL to keep it
--   $3  new metadata, or NULL to keep it
-- name: edit_staged
UPDATE outbox_messages SET payload = coalesce($2::bytea, payload), metadata = coalesce($3::text, metadata) WHERE seq = $1::bigint AND state = 'dead';
