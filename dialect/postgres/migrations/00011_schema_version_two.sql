-- This migration is incompatible: stop every process that uses the tables first. It moves the facts of seven side
-- tables into columns, and adds the state 'canceled'. It does not rewrite inbox_messages. Apply it in one transaction.

-- +goose Up

-- Other sessions queue behind a statement that waits for a lock, so the wait is short, and the outbox comes last. It
-- exceeds the default deadlock_timeout, after which an autovacuum gives way.
-- +goose StatementBegin
DO $$ BEGIN
    PERFORM set_config(name, '0', true) FROM pg_catalog.pg_settings WHERE name IN ('statement_timeout', 'transaction_timeout');
    SET LOCAL lock_timeout = '2s';

    LOCK TABLE inbox_schema, inbox_schema_routers, inbox_schema_reports, inbox_schema_pauses, inbox_schema_pause_ends,
        inbox_messages, inbox_stored, inbox_stored_marks, inbox_stored_expiries,
        outbox_messages_marks, outbox_messages_unclassified, outbox_messages_errors, outbox_messages;
END $$;
-- +goose StatementEnd

-- The conversion is one statement, so a client that continues after an error cannot apply only a part of it.
-- +goose StatementBegin
DO $convert$ DECLARE
    tables CONSTANT oid[] := ARRAY[
        'inbox_schema', 'inbox_schema_routers', 'inbox_schema_reports', 'inbox_schema_pauses', 'inbox_schema_pause_ends',
        'inbox_stored', 'inbox_stored_marks', 'inbox_stored_expiries',
        'outbox_messages', 'outbox_messages_marks', 'outbox_messages_unclassified', 'outbox_messages_errors']::regclass[];
    forced CONSTANT oid[] := ARRAY(SELECT oid FROM pg_catalog.pg_class WHERE oid = ANY (tables) AND relforcerowsecurity);
    former_row_security CONSTANT text := current_setting('row_security');
    own regclass;
    dependents text;
BEGIN
    IF (SELECT count(DISTINCT relnamespace) FROM pg_catalog.pg_class WHERE oid = ANY (ARRAY[
        'inbox_stored', 'inbox_stored_marks', 'inbox_stored_expiries', 'outbox_messages', 'outbox_messages_marks',
        'outbox_messages_unclassified', 'outbox_messages_errors', 'inbox_schema_pause_ends', 'inbox_schema_reports']::regclass[])) > 1
    THEN
        RAISE 'search_path finds the tables of migrations 1 to 10 in several schemas; create the missing ones beside inbox_stored';
    END IF;

    -- Policies do not restrict the owner unless they are forced. With row_security off, a policy that still applies
    -- causes an error instead of hiding rows from the conversion.
    SET LOCAL row_security = off;
    FOREACH own IN ARRAY forced LOOP
        EXECUTE 'ALTER TABLE ' || own || ' NO FORCE ROW LEVEL SECURITY';
    END LOOP;

    -- The rules of a row's state. PostgreSQL parses a CHECK again for every statement, but caches a function.
    CREATE OR REPLACE FUNCTION inbox_stored_valid(state text, lease_owner text, lease_token text, lease_until timestamptz, finished_at timestamptz, last_error text)
    RETURNS boolean LANGUAGE plpgsql IMMUTABLE AS $$
    BEGIN
        IF state = 'leased' THEN
            RETURN num_nulls(lease_owner, lease_token, lease_until) = 0 AND finished_at IS NULL;
        END IF;
        RETURN num_nonnulls(lease_owner, lease_token, lease_until) = 0 AND (
            state = 'accepted' AND finished_at IS NULL
            OR finished_at IS NOT NULL AND (state = 'processed' OR state = 'canceled' OR state = 'dead' AND last_error IS NOT NULL));
    END $$;

    CREATE OR REPLACE FUNCTION outbox_messages_valid(state text, lease_owner text, lease_token text, lease_until timestamptz, finished_at timestamptz, last_error text)
    RETURNS boolean LANGUAGE plpgsql IMMUTABLE AS $$
    BEGIN
        IF state = 'leased' THEN
            RETURN num_nulls(lease_owner, lease_token, lease_until) = 0 AND finished_at IS NULL;
        END IF;
        RETURN num_nonnulls(lease_owner, lease_token, lease_until) = 0 AND (
            state = 'pending' AND finished_at IS NULL
            OR finished_at IS NOT NULL AND (state = 'forwarded' OR state = 'canceled' OR state = 'dead' AND last_error IS NOT NULL));
    END $$;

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

    -- inbox_messages_handled has replaced inbox_messages_age. A bare index name could resolve to another schema, so the
    -- indexes are found through their tables.
    FOR own IN
        SELECT i.indexrelid FROM pg_catalog.pg_index AS i JOIN pg_catalog.pg_class AS c ON c.oid = i.indexrelid
        WHERE i.indrelid IN ('inbox_messages'::regclass, 'inbox_stored'::regclass, 'outbox_messages'::regclass)
          AND c.relname IN (SELECT replace(name, '"', '') FROM unnest(ARRAY[
              'inbox_messages_age', 'inbox_stored_finished', 'outbox_messages_finished']) AS name)
    LOOP
        EXECUTE 'DROP INDEX ' || own;
    END LOOP;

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

    -- The table has no primary key, so the update would fail in a database with a publication FOR ALL TABLES.
    ALTER TABLE inbox_schema REPLICA IDENTITY FULL;
    UPDATE inbox_schema SET version = 2;

    FOR own IN SELECT oid FROM pg_catalog.pg_class WHERE oid = ANY (forced) LOOP
        EXECUTE 'ALTER TABLE ' || own || ' FORCE ROW LEVEL SECURITY';
    END LOOP;
    PERFORM set_config('row_security', former_row_security, true);
EXCEPTION WHEN dependent_objects_still_exist THEN
    GET STACKED DIAGNOSTICS dependents = PG_EXCEPTION_DETAIL;
    RAISE dependent_objects_still_exist USING MESSAGE =
        SQLERRM || ': ' || replace(dependents, chr(10), ', ') || '; drop each such object, and recreate it afterward';
END $convert$;
-- +goose StatementEnd

-- Finished messages by age, for lists and the purge.
CREATE INDEX inbox_stored_finished ON inbox_stored (state, stripped, finished_at, seq) WHERE finished_at IS NOT NULL;
CREATE INDEX outbox_messages_finished ON outbox_messages (state, finished_at, seq) WHERE finished_at IS NOT NULL;

-- The few messages that the console reports as incidents.
CREATE INDEX inbox_stored_lapsed ON inbox_stored (seq) WHERE expired_leases IS NOT NULL;
CREATE INDEX outbox_messages_outage ON outbox_messages (seq) WHERE outage_error IS NOT NULL;

-- +goose Down

-- +goose StatementBegin
DO $$ BEGIN
    PERFORM set_config(name, '0', true) FROM pg_catalog.pg_settings WHERE name IN ('statement_timeout', 'transaction_timeout');
    SET LOCAL lock_timeout = '2s';

    LOCK TABLE inbox_schema, inbox_schema_routers, inbox_schema_pauses, inbox_messages, inbox_stored, outbox_messages;
END $$;
-- +goose StatementEnd

-- +goose StatementBegin
DO $convert$ DECLARE
    tables CONSTANT oid[] := ARRAY[
        'inbox_schema', 'inbox_schema_routers', 'inbox_schema_pauses', 'inbox_stored', 'outbox_messages']::regclass[];
    forced CONSTANT oid[] := ARRAY(SELECT oid FROM pg_catalog.pg_class WHERE oid = ANY (tables) AND relforcerowsecurity);
    former_row_security CONSTANT text := current_setting('row_security');
    own regclass;
    dependents text;
BEGIN
    SET LOCAL row_security = off;
    FOREACH own IN ARRAY forced LOOP
        EXECUTE 'ALTER TABLE ' || own || ' NO FORCE ROW LEVEL SECURITY';
    END LOOP;

    CREATE TABLE inbox_stored_marks (
        seq         bigint PRIMARY KEY,
        canceled_at timestamptz,
        erased_at   timestamptz
    );

    CREATE TABLE inbox_stored_expiries (
        seq              bigint      PRIMARY KEY,
        leases           integer     NOT NULL,
        first_expired_at timestamptz NOT NULL,
        last_expired_at  timestamptz NOT NULL
    );

    CREATE TABLE outbox_messages_marks (
        seq         bigint PRIMARY KEY,
        canceled_at timestamptz,
        erased_at   timestamptz
    );

    CREATE TABLE outbox_messages_unclassified (
        seq      bigint  PRIMARY KEY,
        failures integer NOT NULL
    );

    CREATE TABLE outbox_messages_errors (
        seq             bigint      PRIMARY KEY,
        attempt         integer     NOT NULL,
        last_error      text        NOT NULL,
        first_failed_at timestamptz NOT NULL,
        last_failed_at  timestamptz NOT NULL
    );

    CREATE TABLE inbox_schema_pause_ends (
        box       text        COLLATE "C" NOT NULL,
        name      text        COLLATE "C" NOT NULL,
        paused_at timestamptz NOT NULL,
        ends_at   timestamptz NOT NULL,
        PRIMARY KEY (box, name)
    );

    CREATE TABLE inbox_schema_reports (
        id         text    NOT NULL,
        forwards   boolean NOT NULL,
        standalone boolean NOT NULL,
        timeouts   text    NOT NULL,
        PRIMARY KEY (id)
    );

    -- Version 1 ignores a mark that is older than its row, and an error of a later attempt than its row's.
    INSERT INTO inbox_stored_marks (seq, canceled_at, erased_at)
    SELECT seq, CASE WHEN state = 'canceled' THEN finished_at END, erased_at
    FROM inbox_stored WHERE state = 'canceled' OR erased_at IS NOT NULL OR stripped;

    INSERT INTO inbox_stored_expiries (seq, leases, first_expired_at, last_expired_at)
    SELECT seq, expired_leases, first_expired_at, last_expired_at FROM inbox_stored WHERE expired_leases IS NOT NULL;

    INSERT INTO outbox_messages_marks (seq, canceled_at, erased_at)
    SELECT seq, CASE WHEN state = 'canceled' THEN finished_at END,
           CASE WHEN erased_at < finished_at AND (attempt > 0 OR erased_at < due_at) THEN finished_at ELSE erased_at END
    FROM outbox_messages WHERE state = 'canceled' OR erased_at IS NOT NULL;

    INSERT INTO outbox_messages_unclassified (seq, failures) SELECT seq, unclassified FROM outbox_messages WHERE unclassified > 0;

    INSERT INTO outbox_messages_errors (seq, attempt, last_error, first_failed_at, last_failed_at)
    SELECT seq, CASE WHEN state = 'leased' THEN attempt - 1 ELSE attempt END, outage_error, outage_since, outage_seen_at
    FROM outbox_messages WHERE outage_error IS NOT NULL;

    INSERT INTO inbox_schema_pause_ends (box, name, paused_at, ends_at)
    SELECT box, name, paused_at, ends_at FROM inbox_schema_pauses WHERE ends_at IS NOT NULL;

    INSERT INTO inbox_schema_reports (id, forwards, standalone, timeouts) SELECT id, forwards, standalone, timeouts FROM inbox_schema_routers;

    FOR own IN
        SELECT i.indexrelid FROM pg_catalog.pg_index AS i JOIN pg_catalog.pg_class AS c ON c.oid = i.indexrelid
        WHERE i.indrelid IN ('inbox_stored'::regclass, 'outbox_messages'::regclass)
          AND c.relname IN (SELECT replace(name, '"', '') FROM unnest(ARRAY[
              'inbox_stored_finished', 'outbox_messages_finished']) AS name)
    LOOP
        EXECUTE 'DROP INDEX ' || own;
    END LOOP;

    UPDATE inbox_stored SET state = 'processed', finished_at = CASE WHEN stripped THEN 'epoch' ELSE finished_at END
    WHERE state = 'canceled' OR stripped;

    UPDATE outbox_messages SET state = 'forwarded' WHERE state = 'canceled';

    ALTER TABLE inbox_stored RENAME lease_token TO receipt;
    ALTER TABLE inbox_stored
        DROP CONSTRAINT inbox_stored_state_check,
        DROP erased_at, DROP stripped, DROP expired_leases, DROP first_expired_at, DROP last_expired_at,
        ADD CONSTRAINT inbox_stored_state_check CHECK (state IN ('accepted', 'leased', 'processed', 'dead')),
        ADD CONSTRAINT inbox_stored_lease_check CHECK (
            (state = 'leased') = (receipt IS NOT NULL)
            AND (state = 'leased') = (lease_until IS NOT NULL)
            AND (state = 'leased') = (lease_owner IS NOT NULL)),
        ADD CONSTRAINT inbox_stored_finished_check CHECK ((state IN ('processed', 'dead')) = (finished_at IS NOT NULL)),
        ADD CONSTRAINT inbox_stored_dead_check CHECK (state <> 'dead' OR last_error IS NOT NULL);

    ALTER TABLE outbox_messages RENAME lease_token TO receipt;
    ALTER TABLE outbox_messages
        DROP CONSTRAINT outbox_messages_state_check,
        DROP erased_at, DROP unclassified, DROP outage_error, DROP outage_since, DROP outage_seen_at,
        ADD CONSTRAINT outbox_messages_state_check CHECK (state IN ('pending', 'leased', 'forwarded', 'dead')),
        ADD CONSTRAINT outbox_messages_lease_check CHECK (
            (state = 'leased') = (receipt IS NOT NULL)
            AND (state = 'leased') = (lease_until IS NOT NULL)
            AND (state = 'leased') = (lease_owner IS NOT NULL)),
        ADD CONSTRAINT outbox_messages_finished_check CHECK ((state IN ('forwarded', 'dead')) = (finished_at IS NOT NULL)),
        ADD CONSTRAINT outbox_messages_dead_check CHECK (state <> 'dead' OR last_error IS NOT NULL);

    ALTER TABLE inbox_schema_pauses DROP ends_at;
    ALTER TABLE inbox_schema_routers DROP forwards, DROP standalone, DROP timeouts;

    DROP FUNCTION inbox_stored_valid, outbox_messages_valid;

    CREATE INDEX inbox_stored_finished ON inbox_stored (state, finished_at, seq) WHERE state IN ('processed', 'dead');
    CREATE INDEX outbox_messages_finished ON outbox_messages (state, finished_at, seq) WHERE state IN ('forwarded', 'dead');
    CREATE INDEX IF NOT EXISTS inbox_messages_age ON inbox_messages USING brin (recorded_at) WITH (autosummarize = on);

    -- A dump or another tool may have lost the table's replica identity.
    ALTER TABLE inbox_schema REPLICA IDENTITY FULL;
    UPDATE inbox_schema SET version = 1;
    ALTER TABLE inbox_schema REPLICA IDENTITY DEFAULT;

    FOR own IN SELECT oid FROM pg_catalog.pg_class WHERE oid = ANY (forced) LOOP
        EXECUTE 'ALTER TABLE ' || own || ' FORCE ROW LEVEL SECURITY';
    END LOOP;
    PERFORM set_config('row_security', former_row_security, true);
EXCEPTION WHEN dependent_objects_still_exist THEN
    GET STACKED DIAGNOSTICS dependents = PG_EXCEPTION_DETAIL;
    RAISE dependent_objects_still_exist USING MESSAGE =
        SQLERRM || ': ' || replace(dependents, chr(10), ', ') || '; drop each such object, and recreate it afterward';
END $convert$;
-- +goose StatementEnd
