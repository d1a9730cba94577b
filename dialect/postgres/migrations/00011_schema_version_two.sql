-- This migration is incompatible: stop every process that uses the tables first. It moves the facts of seven side
-- tables into columns, and adds the state 'canceled'. It does not rewrite inbox_messages.

-- +goose Up

-- The rules of a row's state. PostgreSQL parses a CHECK again for every statement, but caches a function.
-- +goose StatementBegin
CREATE FUNCTION inbox_stored_valid(state text, lease_owner text, lease_token text, lease_until timestamptz, finished_at timestamptz, last_error text)
RETURNS boolean LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    IF state = 'leased' THEN
        RETURN num_nulls(lease_owner, lease_token, lease_until) = 0 AND finished_at IS NULL;
    END IF;
    RETURN num_nonnulls(lease_owner, lease_token, lease_until) = 0 AND (
        state = 'accepted' AND finished_at IS NULL
        OR finished_at IS NOT NULL AND (state = 'processed' OR state = 'canceled' OR state = 'dead' AND last_error IS NOT NULL));
END $$;
-- +goose StatementEnd

-- +goose StatementBegin
CREATE FUNCTION outbox_messages_valid(state text, lease_owner text, lease_token text, lease_until timestamptz, finished_at timestamptz, last_error text)
RETURNS boolean LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    IF state = 'leased' THEN
        RETURN num_nulls(lease_owner, lease_token, lease_until) = 0 AND finished_at IS NULL;
    END IF;
    RETURN num_nonnulls(lease_owner, lease_token, lease_until) = 0 AND (
        state = 'pending' AND finished_at IS NULL
        OR finished_at IS NOT NULL AND (state = 'forwarded' OR state = 'canceled' OR state = 'dead' AND last_error IS NOT NULL));
END $$;
-- +goose StatementEnd

-- Every writer calls these functions, and a database's default privileges may withhold them.
GRANT EXECUTE ON FUNCTION inbox_stored_valid, outbox_messages_valid TO PUBLIC;

-- The new name makes the startup, claims and fences of an earlier release fail.
ALTER TABLE inbox_stored RENAME receipt TO lease_token;
ALTER TABLE outbox_messages RENAME receipt TO lease_token;

--   erased_at       when the message's data was erased
--   stripped        the row has no content, and remains only to record a cancellation or an erasure
--   expired_leases  how often a lease of an unfinished message has expired, from first_expired_at to last_expired_at
ALTER TABLE inbox_stored
    DROP CONSTRAINT inbox_stored_state_check,
    DROP CONSTRAINT inbox_stored_lease_check,
    DROP CONSTRAINT inbox_stored_finished_check,
    DROP CONSTRAINT inbox_stored_dead_check,
    ADD erased_at timestamptz,
    ADD stripped boolean NOT NULL DEFAULT false,
    ADD expired_leases integer,
    ADD first_expired_at timestamptz,
    ADD last_expired_at timestamptz;

--   erased_at     when the message's data was erased
--   unclassified  how many of the rejections were unclassified errors
--   outage_error  the last publish error of an unfinished message that has no rejection. Such errors have occurred
--                 from outage_since to outage_seen_at.
ALTER TABLE outbox_messages
    DROP CONSTRAINT outbox_messages_state_check,
    DROP CONSTRAINT outbox_messages_lease_check,
    DROP CONSTRAINT outbox_messages_finished_check,
    DROP CONSTRAINT outbox_messages_dead_check,
    ADD erased_at timestamptz,
    ADD unclassified integer NOT NULL DEFAULT 0,
    ADD outage_error text,
    ADD outage_since timestamptz,
    ADD outage_seen_at timestamptz;

-- ends_at is NULL for a pause without an end.
ALTER TABLE inbox_schema_pauses ADD ends_at timestamptz;

--   forwards    the process runs an outbox forwarder
--   standalone  it does so without a router
--   timeouts    a JSON array of the consumers whose deliveries keep timing out before their handler
ALTER TABLE inbox_schema_routers
    ADD forwards boolean NOT NULL DEFAULT false,
    ADD standalone boolean NOT NULL DEFAULT false,
    ADD timeouts text NOT NULL DEFAULT '[]';

DROP INDEX inbox_stored_finished, outbox_messages_finished;

-- A side row can outlive its message, whose number can then be used again. It counts only if the message's row
-- agrees with it.
UPDATE inbox_stored AS o
SET state = CASE WHEN k.canceled_at >= o.finished_at THEN 'canceled' ELSE o.state END,
    erased_at = CASE WHEN length(o.payload) = 0 AND o.metadata = '{}' AND coalesce(o.ordering_key, o.content_type, o.source) IS NULL THEN k.erased_at END,
    stripped = o.finished_at = 'epoch',
    finished_at = CASE WHEN o.finished_at = 'epoch' THEN coalesce(k.canceled_at, k.erased_at, o.finished_at) ELSE o.finished_at END
FROM inbox_stored_marks AS k WHERE k.seq = o.seq AND o.state = 'processed';

UPDATE inbox_stored SET stripped = true WHERE state = 'processed' AND finished_at = 'epoch';

UPDATE inbox_stored AS o SET expired_leases = k.leases, first_expired_at = k.first_expired_at, last_expired_at = k.last_expired_at
FROM inbox_stored_expiries AS k WHERE k.seq = o.seq AND o.finished_at IS NULL;

UPDATE outbox_messages AS o
SET state = CASE WHEN k.canceled_at >= o.finished_at THEN 'canceled' ELSE o.state END,
    erased_at = CASE WHEN k.erased_at >= o.finished_at OR o.attempt = 0 AND k.erased_at >= o.due_at THEN k.erased_at END
FROM outbox_messages_marks AS k WHERE k.seq = o.seq AND o.state = 'forwarded';

UPDATE outbox_messages AS o SET unclassified = k.failures
FROM outbox_messages_unclassified AS k WHERE k.seq = o.seq AND k.failures <= o.rejections;

UPDATE outbox_messages AS o SET outage_error = k.last_error, outage_since = k.first_failed_at, outage_seen_at = k.last_failed_at
FROM outbox_messages_errors AS k WHERE k.seq = o.seq AND o.finished_at IS NULL AND o.rejections = 0 AND o.attempt >= k.attempt;

UPDATE inbox_schema_pauses AS p SET ends_at = e.ends_at
FROM inbox_schema_pause_ends AS e WHERE e.box = p.box AND e.name = p.name AND e.paused_at = p.paused_at;

UPDATE inbox_schema_routers AS r SET forwards = k.forwards, standalone = k.standalone, timeouts = k.timeouts
FROM inbox_schema_reports AS k WHERE k.id = r.id;

DROP TABLE inbox_stored_marks, inbox_stored_expiries, outbox_messages_marks, outbox_messages_unclassified, outbox_messages_errors,
    inbox_schema_pause_ends, inbox_schema_reports;

ALTER TABLE inbox_stored ADD CONSTRAINT inbox_stored_state_check
    CHECK (inbox_stored_valid(state, lease_owner, lease_token, lease_until, finished_at, last_error));

ALTER TABLE outbox_messages ADD CONSTRAINT outbox_messages_state_check
    CHECK (outbox_messages_valid(state, lease_owner, lease_token, lease_until, finished_at, last_error));

-- Finished messages by age, for lists and the purge.
CREATE INDEX inbox_stored_finished ON inbox_stored (state, stripped, finished_at, seq) WHERE finished_at IS NOT NULL;
CREATE INDEX outbox_messages_finished ON outbox_messages (state, finished_at, seq) WHERE finished_at IS NOT NULL;

-- The few messages that the console reports as incidents.
CREATE INDEX inbox_stored_lapsed ON inbox_stored (seq) WHERE expired_leases IS NOT NULL;
CREATE INDEX outbox_messages_outage ON outbox_messages (seq) WHERE outage_error IS NOT NULL;

-- inbox_messages_handled has replaced this index.
DROP INDEX inbox_messages_age;

-- The table has no primary key, so the update would fail in a database with a publication FOR ALL TABLES.
ALTER TABLE inbox_schema REPLICA IDENTITY FULL;
UPDATE inbox_schema SET version = 2;

-- +goose Down
SELECT 1;
