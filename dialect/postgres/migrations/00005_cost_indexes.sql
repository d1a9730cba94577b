-- +goose Up

-- No statement of an earlier release implies the conditions below, so its plans do not change.
--
-- These statements block writes while they run. On large tables, first run the statements that
-- `watermill-inbox check` prints.

-- Unfinished messages with an ordering key, by due time or lease expiry.
CREATE INDEX IF NOT EXISTS inbox_stored_keyed ON inbox_stored (consumer, state, coalesce(lease_until, due_at))
    WHERE finished_at IS NULL AND ordering_key IS NOT NULL;

CREATE INDEX IF NOT EXISTS outbox_messages_keyed ON outbox_messages (state, coalesce(lease_until, due_at))
    WHERE finished_at IS NULL AND ordering_key IS NOT NULL;

-- Messages that have failed or are in a retry queue. These include all dead messages.
CREATE INDEX IF NOT EXISTS inbox_stored_failed ON inbox_stored (consumer, state, seq)
    WHERE last_error IS NOT NULL OR right(consumer, 25) = ' (waits for its next try)';

-- The same messages by idempotency key, for the purge. The first column is true if the row's ID is
-- not that of its message.
CREATE INDEX IF NOT EXISTS inbox_stored_failed_key ON inbox_stored (
    (metadata LIKE '%"watermill-inbox-delivered":"%"generated_id_":true%' OR metadata LIKE '%"watermill-inbox-delivered":"%"inner_id_":%'), idempotency_key)
    WHERE last_error IS NOT NULL OR right(consumer, 25) = ' (waits for its next try)';

-- Unclaimed messages by topic, for forwarders that skip some topics.
CREATE INDEX IF NOT EXISTS outbox_messages_topic ON outbox_messages (topic, num_nulls(ordering_key), due_at, seq)
    WHERE finished_at IS NULL AND receipt IS NULL;

-- Unclaimed and dead messages in sequence order, for lists.
CREATE INDEX IF NOT EXISTS outbox_messages_listed ON outbox_messages (topic, state, seq)
    WHERE receipt IS NULL AND state <> 'forwarded';

-- +goose Down
-- A bare index name could resolve to another schema, so the indexes are found through their tables.
-- +goose StatementBegin
DO $$ DECLARE own regclass;
BEGIN
    FOR own IN
        SELECT i.indexrelid FROM unnest(ARRAY[to_regclass('inbox_stored'), to_regclass('outbox_messages')]) AS t
        JOIN pg_catalog.pg_index AS i ON i.indrelid = t OR i.indrelid IN (SELECT relid FROM pg_partition_tree(t))
        JOIN pg_catalog.pg_class AS c ON c.oid = i.indexrelid
        WHERE NOT c.relispartition AND regexp_replace(c.relname, '_[0-9]+$', '') IN (SELECT replace(name, '"', '') FROM unnest(ARRAY[
            'inbox_stored_keyed', 'inbox_stored_failed', 'inbox_stored_failed_key',
            'outbox_messages_keyed', 'outbox_messages_topic', 'outbox_messages_listed']) AS name)
    LOOP
        EXECUTE 'DROP INDEX ' || own;
    END LOOP;
END $$;
-- +goose StatementEnd
