-- +goose Up

-- No statement of an earlier release implies the conditions below, so its plans do not change.
--
-- Some versions of SQLite ignore an index whose rows were all equal at the last ANALYZE. The column seq
-- prevents that.

-- Unfinished messages with an ordering key, by due time.
CREATE INDEX IF NOT EXISTS inbox_stored_keyed ON inbox_stored (consumer, state, due_at, seq)
    WHERE finished_at IS NULL AND ordering_key IS NOT NULL;

CREATE INDEX IF NOT EXISTS outbox_messages_keyed ON outbox_messages (state, due_at, seq)
    WHERE finished_at IS NULL AND ordering_key IS NOT NULL;

-- Unprocessed messages that have failed or are in a retry queue. These include all dead messages.
CREATE INDEX IF NOT EXISTS inbox_stored_failed ON inbox_stored (consumer, state, seq)
    WHERE state <> 'processed' AND (last_error IS NOT NULL OR substr(consumer, -25) = ' (waits for its next try)');

-- The same messages by idempotency key, for the purge. The first column is true if the row's ID is
-- not that of its message. It avoids LIKE, whose result depends on a setting of the connection.
CREATE INDEX IF NOT EXISTS inbox_stored_failed_key ON inbox_stored (
    (CAST(metadata AS TEXT) GLOB '*"watermill-inbox-delivered":"*"generated_id?":true*'
     OR CAST(metadata AS TEXT) GLOB '*"watermill-inbox-delivered":"*"inner_id?":*'), idempotency_key)
    WHERE state <> 'processed' AND (last_error IS NOT NULL OR substr(consumer, -25) = ' (waits for its next try)');

-- Unclaimed messages by topic, for forwarders that skip some topics.
CREATE INDEX IF NOT EXISTS outbox_messages_topic ON outbox_messages (topic, (ordering_key IS NULL), due_at, seq)
    WHERE finished_at IS NULL AND receipt IS NULL;

-- Unclaimed and dead messages in sequence order, for lists.
CREATE INDEX IF NOT EXISTS outbox_messages_listed ON outbox_messages (state, seq)
    WHERE receipt IS NULL AND state <> 'forwarded';

-- All messages by sequence number. If ANALYZE has seen only a few rows, SQLite prefers a table scan to
-- lookups by row ID, but not to these indexes. Their condition is always true.
CREATE INDEX IF NOT EXISTS inbox_stored_seq ON inbox_stored (seq) WHERE seq = seq;

CREATE INDEX IF NOT EXISTS outbox_messages_seq ON outbox_messages (seq) WHERE seq = seq;

-- +goose Down
DROP INDEX IF EXISTS outbox_messages_seq;
DROP INDEX IF EXISTS inbox_stored_seq;
DROP INDEX IF EXISTS outbox_messages_listed;
DROP INDEX IF EXISTS outbox_messages_topic;
DROP INDEX IF EXISTS inbox_stored_failed_key;
DROP INDEX IF EXISTS inbox_stored_failed;
DROP INDEX IF EXISTS outbox_messages_keyed;
DROP INDEX IF EXISTS inbox_stored_keyed;
