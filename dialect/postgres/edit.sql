-- Statements that edit a dead message before it is replayed or requeued, for PostgreSQL.
--
-- Before an edit, the original message is saved as a second row in the same table, with a suffix
-- such as " (as it was 1)" on its consumer (inbox) or topic (outbox). That row is stored as
-- processed or published, so it is never delivered. Its finish time is set 30 days in the future.
-- It is therefore purged after 30 days plus the retention of processed or published rows, or never
-- if those rows are not purged.

-- Locks a dead inbox message for editing. It affects no row if the message is not dead.
--
-- Arguments: $1 sequence number.
-- name: lock_inbox_dead
UPDATE inbox_stored SET attempt = attempt WHERE seq = $1::bigint AND (state = 'dead') IS TRUE;

-- Saves a copy of an inbox message before it is edited, under its consumer name plus a numbered
-- suffix such as " (as it was 1)". It inserts nothing if an earlier edit has used that suffix, and
-- the caller then tries the next number.
--
-- Arguments:
--   $1  sequence number
--   $2  suffix for the copy's consumer
--   $3  editor's name and a newline, which are prepended to the copy's last error
-- name: save_inbox_original
INSERT INTO inbox_stored (consumer, topic, message_id, tenant_id, idempotency_key, ordering_key, payload, metadata, content_type, source, occurred_at,
                          rejections, last_error, state, due_at, finished_at)
SELECT o.consumer || $2::text, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key, o.payload, o.metadata, o.content_type, o.source, o.occurred_at,
       o.rejections, $3::text || o.last_error, 'processed', now(), now() + interval '30 days'
FROM inbox_stored AS o
WHERE o.seq = $1::bigint AND NOT EXISTS (SELECT FROM inbox_stored AS k WHERE k.consumer = o.consumer || $2::text AND k.message_id = o.message_id OFFSET 0);

-- Replaces the payload, the metadata or both of a dead inbox message.
--
-- Arguments:
--   $1  sequence number
--   $2  new payload, or NULL to keep it
--   $3  new metadata, or NULL to keep it
-- name: edit_inbox_dead
UPDATE inbox_stored SET payload = coalesce($2::bytea, payload), metadata = coalesce($3::text, metadata) WHERE seq = $1::bigint AND (state = 'dead') IS TRUE;

-- Returns the copy of a dead inbox message that save_inbox_original saved before an edit. The columns are
-- those of list_dead in dead.sql, except that the last is the time of the edit, which the saved row stores
-- in due_at.
--
-- Arguments:
--   $1  sequence number of the saved row
--   $2  text that marks a saved version in the consumer column (rowformat.OriginalMark)
-- name: read_inbox_original
SELECT o.seq, o.consumer, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key, o.payload, o.metadata, o.content_type, o.source,
       (extract(epoch FROM CASE WHEN isfinite(o.occurred_at) THEN least(o.occurred_at, '9999-12-31') END) * 1000000)::bigint,
       o.rejections, o.last_error, (extract(epoch FROM o.due_at) * 1000000)::bigint
FROM inbox_stored AS o WHERE o.seq = $1::bigint AND (o.state = 'processed') IS TRUE AND strpos(o.consumer, $2::text) > 0;

-- Locks a dead outbox message for editing. It affects no row if the message is not dead.
--
-- Arguments: $1 sequence number.
-- name: lock_outbox_dead
UPDATE outbox_messages SET attempt = attempt WHERE seq = $1::bigint AND (state = 'dead') IS TRUE;

-- Saves a copy of an outbox message before it is edited, under its topic plus a numbered suffix
-- such as " (as it was 1)". It inserts nothing if an earlier edit has used that suffix, and the
-- caller then tries the next number. The copy has no idempotency key, because keys are unique in
-- the outbox.
--
-- Arguments:
--   $1  sequence number
--   $2  suffix for the copy's topic
--   $3  editor's name and a newline, which are prepended to the copy's last error
-- name: save_outbox_original
INSERT INTO outbox_messages (topic, message_id, tenant_id, ordering_key, payload, metadata, content_type, source, occurred_at,
                             rejections, last_error, state, due_at, finished_at)
SELECT o.topic || $2::text, o.message_id, o.tenant_id, o.ordering_key, o.payload, o.metadata, o.content_type, o.source, o.occurred_at,
       o.rejections, $3::text || o.last_error, 'forwarded', now(), now() + interval '30 days'
FROM outbox_messages AS o
WHERE o.seq = $1::bigint AND NOT EXISTS (SELECT FROM outbox_messages AS k WHERE k.topic = o.topic || $2::text AND k.message_id = o.message_id OFFSET 0);

-- Replaces the payload, the metadata or both of a dead outbox message.
--
-- Arguments:
--   $1  sequence number
--   $2  new payload, or NULL to keep it
--   $3  new metadata, or NULL to keep it
-- name: edit_outbox_dead
UPDATE outbox_messages SET payload = coalesce($2::bytea, payload), metadata = coalesce($3::text, metadata) WHERE seq = $1::bigint AND (state = 'dead') IS TRUE;
