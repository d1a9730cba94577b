-- +goose Up

-- Unclaimed messages by due time, with or without an ordering key.
CREATE INDEX inbox_stored_time ON inbox_stored (consumer, state, due_at, seq) ALGORITHM=INPLACE LOCK=NONE;
CREATE INDEX outbox_messages_time ON outbox_messages (state, due_at, seq) ALGORITHM=INPLACE LOCK=NONE;

-- Dead messages and retry queues in sequence order, for lists.
CREATE INDEX inbox_stored_listed ON inbox_stored (consumer, state, seq) ALGORITHM=INPLACE LOCK=NONE;
CREATE INDEX outbox_messages_listed ON outbox_messages (state, seq) ALGORITHM=INPLACE LOCK=NONE;

-- Separates the messages that have failed from pending and scheduled messages.
CREATE INDEX inbox_stored_failed ON inbox_stored (consumer, state, last_error(1)) ALGORITHM=INPLACE LOCK=NONE;

-- Dead and retrying messages by idempotency key, for the purge.
CREATE INDEX inbox_stored_failed_key ON inbox_stored (idempotency_key, state) ALGORITHM=INPLACE LOCK=NONE;

-- Unclaimed messages by topic, for forwarders that skip some topics.
CREATE INDEX outbox_messages_topic ON outbox_messages (topic, state, ordering_key, due_at, seq) ALGORITHM=INPLACE LOCK=NONE;

-- +goose Down
DROP INDEX outbox_messages_topic ON outbox_messages;
DROP INDEX inbox_stored_failed_key ON inbox_stored;
DROP INDEX inbox_stored_failed ON inbox_stored;
DROP INDEX outbox_messages_listed ON outbox_messages;
DROP INDEX inbox_stored_listed ON inbox_stored;
DROP INDEX outbox_messages_time ON outbox_messages;
DROP INDEX inbox_stored_time ON inbox_stored;
