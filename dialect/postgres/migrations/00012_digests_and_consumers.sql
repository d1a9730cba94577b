-- This migration is compatible. It adds columns and a table, and rewrites no table. Apply it in one transaction.

-- +goose Up

-- Other sessions queue behind a statement that waits for a lock, so the wait is short.
SET LOCAL lock_timeout = '2s';

-- The consumers that routers have registered.
--
--   program      the path of the main package
--   router_name  Config.Name
--   at_start     the handler was present when its router last started
--   retention    Retention.Processed, in microseconds
CREATE TABLE IF NOT EXISTS inbox_schema_consumers (
    consumer    text        COLLATE "C" NOT NULL,
    topic       text        COLLATE "C" NOT NULL,
    program     text        COLLATE "C" NOT NULL,
    router_name text        COLLATE "C" NOT NULL,
    at_start    boolean     NOT NULL,
    retention   bigint      NOT NULL,
    seen_at     timestamptz NOT NULL,
    PRIMARY KEY (consumer, topic, program)
);

--   digest    a hash of the message's ID and content as first received, or NULL if that is unknown or erased
--   must_run  the message has failed in its handler, or has been dead, so it must not be dropped as ignored
--
-- An earlier release does not record where a message has failed, so all of its failures count.
ALTER TABLE inbox_failures ADD IF NOT EXISTS must_run boolean NOT NULL DEFAULT true;
ALTER TABLE inbox_messages ADD IF NOT EXISTS digest bigint;
ALTER TABLE inbox_stored ADD IF NOT EXISTS digest bigint, ADD IF NOT EXISTS must_run boolean NOT NULL DEFAULT false;

UPDATE inbox_stored SET must_run = true WHERE last_error IS NOT NULL AND state IN ('accepted', 'leased', 'dead') AND NOT must_run;

--   metadata_hash  a hash of Recurring.Metadata, or NULL if an earlier release has inserted the row
--   new_service    Config.NewService
--   program        the path of the main package, or empty if it is unknown
ALTER TABLE outbox_messages_recurring ADD IF NOT EXISTS metadata_hash text, ADD IF NOT EXISTS new_service boolean NOT NULL DEFAULT false,
    ADD IF NOT EXISTS program text NOT NULL DEFAULT '';

-- +goose Down
SET LOCAL lock_timeout = '2s';

ALTER TABLE inbox_failures DROP IF EXISTS must_run;
ALTER TABLE inbox_messages DROP IF EXISTS digest;
ALTER TABLE inbox_stored DROP IF EXISTS digest, DROP IF EXISTS must_run;
ALTER TABLE outbox_messages_recurring DROP IF EXISTS metadata_hash, DROP IF EXISTS new_service, DROP IF EXISTS program;
DROP TABLE IF EXISTS inbox_schema_consumers;
