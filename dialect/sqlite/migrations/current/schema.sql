-- The current schema, for SQLite. migrate.Up creates it in a new database, in one transaction. It equals the result of
-- the numbered migrations, including the order of columns and indexes. ../optional/throttle.sql adds the throttle.
--
-- The PostgreSQL file describes the columns. Times are microseconds since the Unix epoch, by the database's clock.

-- The deduplication records: one row for each message that a consumer has taken. The states are p processed, a accepted
-- (inbox_stored has the message), and l leased (handled outside a transaction).
CREATE TABLE inbox_messages (
    recorded_at     INTEGER NOT NULL DEFAULT (CAST(unixepoch('subsec') * 1000000 AS INTEGER)),
    state           TEXT    NOT NULL DEFAULT 'p',
    consumer        TEXT    NOT NULL,
    message_id      TEXT    NOT NULL,
    tenant_id       TEXT    NOT NULL DEFAULT '',
    idempotency_key TEXT,
    receipt         TEXT,
    lease_until     INTEGER,
    digest          INTEGER,
    had_success     INTEGER,
    hook_skipped    INTEGER,
    PRIMARY KEY (consumer, message_id),
    CONSTRAINT inbox_messages_lease_check CHECK (
        state IN ('p', 'a') AND receipt IS NULL AND lease_until IS NULL
        OR state = 'l' AND receipt IS NOT NULL AND lease_until IS NOT NULL)
);

CREATE UNIQUE INDEX inbox_messages_key ON inbox_messages (consumer, tenant_id, idempotency_key)
    WHERE idempotency_key IS NOT NULL;

CREATE INDEX inbox_messages_age ON inbox_messages (recorded_at);

-- Whole inbox messages: those that were accepted, wait for a retry, or are dead. A dead message has no row in
-- inbox_messages, so it can be delivered again.
--
-- The reversal of migration 11 edits the text of the lists of states, here and in outbox_messages. Do not reformat them.
CREATE TABLE inbox_stored (
    seq              INTEGER PRIMARY KEY AUTOINCREMENT,
    consumer         TEXT    NOT NULL,
    topic            TEXT    NOT NULL,
    message_id       TEXT    NOT NULL,
    tenant_id        TEXT    NOT NULL DEFAULT '',
    idempotency_key  TEXT,
    ordering_key     TEXT,
    payload          BLOB    NOT NULL,
    metadata         TEXT    NOT NULL,
    content_type     TEXT,
    source           TEXT,
    occurred_at      INTEGER,
    due_at           INTEGER NOT NULL DEFAULT (CAST(unixepoch('subsec') * 1000000 AS INTEGER)),
    state            TEXT    NOT NULL DEFAULT 'accepted',
    attempt          INTEGER NOT NULL DEFAULT 0,
    rejections       INTEGER NOT NULL DEFAULT 0,
    lease_owner      TEXT,
    lease_token      TEXT,
    lease_until      INTEGER,
    last_error       TEXT,
    finished_at      INTEGER,
    erased_at        INTEGER,
    stripped         INTEGER NOT NULL DEFAULT 0,
    expired_leases   INTEGER,
    first_expired_at INTEGER,
    last_expired_at  INTEGER,
    digest           INTEGER,
    must_run         INTEGER NOT NULL DEFAULT 0,
    CONSTRAINT inbox_stored_state_check CHECK (state IN ('accepted', 'leased', 'processed', 'canceled', 'dead')),
    CONSTRAINT inbox_stored_lease_check CHECK (
        (state = 'leased') = (lease_token IS NOT NULL)
        AND (state = 'leased') = (lease_until IS NOT NULL)
        AND (state = 'leased') = (lease_owner IS NOT NULL)),
    CONSTRAINT inbox_stored_finished_check CHECK ((state IN ('processed', 'canceled', 'dead')) = (finished_at IS NOT NULL)),
    CONSTRAINT inbox_stored_dead_check CHECK (state <> 'dead' OR last_error IS NOT NULL)
);

CREATE UNIQUE INDEX inbox_stored_id ON inbox_stored (consumer, message_id);

-- A claim reads only the messages that wait for its consumer, however many rows are leased or finished.
CREATE INDEX inbox_stored_due ON inbox_stored (consumer, due_at, seq)
    WHERE state = 'accepted' AND ordering_key IS NULL;

CREATE INDEX inbox_stored_expired ON inbox_stored (consumer, lease_until, seq)
    WHERE state = 'leased' AND ordering_key IS NULL;

CREATE INDEX inbox_stored_order ON inbox_stored (consumer, ordering_key, seq)
    WHERE state IN ('accepted', 'leased') AND ordering_key IS NOT NULL;

-- Unfinished messages with an ordering key, by due time. Some versions of SQLite ignore an index whose rows were all
-- equal at the last ANALYZE. The column seq prevents that.
CREATE INDEX inbox_stored_keyed ON inbox_stored (consumer, state, due_at, seq)
    WHERE finished_at IS NULL AND ordering_key IS NOT NULL;

-- Unprocessed messages that have failed or are in a retry queue. These include all dead messages.
CREATE INDEX inbox_stored_failed ON inbox_stored (consumer, state, seq)
    WHERE state <> 'processed' AND (last_error IS NOT NULL OR substr(consumer, -25) = ' (waits for its next try)');

-- The same messages by idempotency key, for the purge. The first column is true if the row's ID is not that of its
-- message. It avoids LIKE, whose result depends on a setting of the connection.
CREATE INDEX inbox_stored_failed_key ON inbox_stored (
    (CAST(metadata AS TEXT) GLOB '*"watermill-inbox-delivered":"*"generated_id?":true*'
     OR CAST(metadata AS TEXT) GLOB '*"watermill-inbox-delivered":"*"inner_id?":*'), idempotency_key)
    WHERE state <> 'processed' AND (last_error IS NOT NULL OR substr(consumer, -25) = ' (waits for its next try)');

-- All messages by sequence number. If ANALYZE has seen only a few rows, SQLite prefers a table scan to lookups by
-- row ID, but not to this index. Its condition is always true.
CREATE INDEX inbox_stored_seq ON inbox_stored (seq) WHERE seq = seq;

-- Finished messages by age, for lists and the purge.
CREATE INDEX inbox_stored_finished ON inbox_stored (state, stripped, finished_at, seq) WHERE finished_at IS NOT NULL;

-- The few messages that the console reports as incidents.
CREATE INDEX inbox_stored_lapsed ON inbox_stored (seq) WHERE expired_leases IS NOT NULL;

-- The failed deliveries of each message.
CREATE TABLE inbox_failures (
    consumer        TEXT    NOT NULL,
    message_id      TEXT    NOT NULL,
    topic           TEXT    NOT NULL,
    attempts        INTEGER NOT NULL CONSTRAINT inbox_failures_attempts_check CHECK (attempts > 0),
    last_error      TEXT    NOT NULL,
    first_failed_at INTEGER NOT NULL DEFAULT (CAST(unixepoch('subsec') * 1000000 AS INTEGER)),
    last_failed_at  INTEGER NOT NULL DEFAULT (CAST(unixepoch('subsec') * 1000000 AS INTEGER)),
    must_run        INTEGER NOT NULL DEFAULT 1,
    had_success     INTEGER NOT NULL DEFAULT 0,
    PRIMARY KEY (consumer, message_id)
);

CREATE INDEX inbox_failures_age ON inbox_failures (last_failed_at);

-- A delivery of the row seq of inbox_stored that is still running after HandleTimeout.
CREATE TABLE inbox_stored_overruns (
    id         TEXT    NOT NULL,
    consumer   TEXT    NOT NULL,
    seq        INTEGER NOT NULL,
    started_at INTEGER NOT NULL,
    seen_at    INTEGER NOT NULL,
    PRIMARY KEY (id)
);

-- Messages that wait to be published, and those that are finished.
CREATE TABLE outbox_messages (
    seq             INTEGER PRIMARY KEY AUTOINCREMENT,
    topic           TEXT    NOT NULL,
    message_id      TEXT    NOT NULL,
    tenant_id       TEXT    NOT NULL DEFAULT '',
    idempotency_key TEXT,
    ordering_key    TEXT,
    payload         BLOB    NOT NULL,
    metadata        TEXT    NOT NULL,
    content_type    TEXT,
    source          TEXT,
    occurred_at     INTEGER,
    due_at          INTEGER NOT NULL,
    state           TEXT    NOT NULL DEFAULT 'pending',
    attempt         INTEGER NOT NULL DEFAULT 0,
    rejections      INTEGER NOT NULL DEFAULT 0,
    lease_owner     TEXT,
    lease_token     TEXT,
    lease_until     INTEGER,
    last_error      TEXT,
    finished_at     INTEGER,
    erased_at       INTEGER,
    unclassified    INTEGER NOT NULL DEFAULT 0,
    outage_error    TEXT,
    outage_since    INTEGER,
    outage_seen_at  INTEGER,
    CONSTRAINT outbox_messages_state_check CHECK (state IN ('pending', 'leased', 'forwarded', 'canceled', 'dead')),
    CONSTRAINT outbox_messages_lease_check CHECK (
        (state = 'leased') = (lease_token IS NOT NULL)
        AND (state = 'leased') = (lease_until IS NOT NULL)
        AND (state = 'leased') = (lease_owner IS NOT NULL)),
    CONSTRAINT outbox_messages_finished_check CHECK ((state IN ('forwarded', 'canceled', 'dead')) = (finished_at IS NOT NULL)),
    CONSTRAINT outbox_messages_dead_check CHECK (state <> 'dead' OR last_error IS NOT NULL)
);

CREATE UNIQUE INDEX outbox_messages_id ON outbox_messages (topic, message_id);

CREATE UNIQUE INDEX outbox_messages_key ON outbox_messages (tenant_id, idempotency_key)
    WHERE idempotency_key IS NOT NULL;

-- A claim reads only the messages that wait, however many rows are leased or finished.
CREATE INDEX outbox_messages_due ON outbox_messages (due_at, seq)
    WHERE state = 'pending' AND ordering_key IS NULL;

CREATE INDEX outbox_messages_expired ON outbox_messages (lease_until, seq)
    WHERE state = 'leased' AND ordering_key IS NULL;

CREATE INDEX outbox_messages_order ON outbox_messages (ordering_key, seq)
    WHERE state IN ('pending', 'leased') AND ordering_key IS NOT NULL;

-- Unfinished messages with an ordering key, by due time.
CREATE INDEX outbox_messages_keyed ON outbox_messages (state, due_at, seq)
    WHERE finished_at IS NULL AND ordering_key IS NOT NULL;

-- Unclaimed messages by topic, for forwarders that skip some topics.
CREATE INDEX outbox_messages_topic ON outbox_messages (topic, (ordering_key IS NULL), due_at, seq)
    WHERE finished_at IS NULL AND lease_token IS NULL;

-- Unclaimed and dead messages in sequence order, for lists.
CREATE INDEX outbox_messages_listed ON outbox_messages (state, seq)
    WHERE lease_token IS NULL AND state <> 'forwarded';

-- The last three indexes serve the same purposes as those of inbox_stored.
CREATE INDEX outbox_messages_seq ON outbox_messages (seq) WHERE seq = seq;
CREATE INDEX outbox_messages_finished ON outbox_messages (state, finished_at, seq) WHERE finished_at IS NOT NULL;
CREATE INDEX outbox_messages_outage ON outbox_messages (seq) WHERE outage_error IS NOT NULL;

-- The progress of each recurring message.
CREATE TABLE outbox_messages_schedules (
    name       TEXT    PRIMARY KEY,
    done_until INTEGER NOT NULL
);

-- The definition with which each service last ran a recurring message.
CREATE TABLE outbox_messages_recurring (
    schedule      TEXT    NOT NULL,
    name          TEXT    NOT NULL,
    cron          TEXT    NOT NULL,
    zone_hash     TEXT    NOT NULL,
    topic_hash    TEXT    NOT NULL,
    payload_hash  TEXT    NOT NULL,
    since         INTEGER,
    metadata_hash TEXT,
    new_service   INTEGER NOT NULL DEFAULT 0,
    program       TEXT    NOT NULL DEFAULT '',
    PRIMARY KEY (schedule, name)
);

-- The paused consumers and outbox topics.
CREATE TABLE inbox_schema_pauses (
    box       TEXT    NOT NULL,
    name      TEXT    NOT NULL,
    paused_at INTEGER NOT NULL,
    paused_by TEXT    NOT NULL,
    reason    TEXT    NOT NULL,
    ends_at   INTEGER,
    PRIMARY KEY (box, name)
);

-- Message counts per minute and per hour.
CREATE TABLE inbox_schema_activity (
    box       TEXT    NOT NULL,
    name      TEXT    NOT NULL,
    minutes   INTEGER NOT NULL,
    minute_at INTEGER NOT NULL,
    processed INTEGER NOT NULL,
    failed    INTEGER NOT NULL,
    dead      INTEGER NOT NULL,
    active_at INTEGER NOT NULL,
    PRIMARY KEY (box, minutes, minute_at, name)
);

-- The errors of each message's last attempts.
CREATE TABLE inbox_schema_attempts (
    box        TEXT    NOT NULL,
    name       TEXT    NOT NULL,
    message_id TEXT    NOT NULL,
    failed_at  INTEGER NOT NULL,
    attempt    INTEGER NOT NULL,
    tenant_id  TEXT    NOT NULL,
    error_text TEXT    NOT NULL,
    PRIMARY KEY (box, name, message_id, failed_at)
);

CREATE INDEX inbox_schema_attempts_age ON inbox_schema_attempts (failed_at);

-- The last heartbeat of each router or forwarder.
CREATE TABLE inbox_schema_routers (
    id         TEXT    NOT NULL,
    name       TEXT    NOT NULL,
    host       TEXT    NOT NULL,
    version    TEXT    NOT NULL,
    consumers  TEXT    NOT NULL,
    purge_lag  INTEGER NOT NULL,
    seen_at    INTEGER NOT NULL,
    forwards   INTEGER NOT NULL DEFAULT 0,
    standalone INTEGER NOT NULL DEFAULT 0,
    timeouts   TEXT    NOT NULL DEFAULT '[]',
    PRIMARY KEY (id)
);

-- The consumers that routers have registered.
CREATE TABLE inbox_schema_consumers (
    consumer    TEXT    NOT NULL,
    topic       TEXT    NOT NULL,
    program     TEXT    NOT NULL,
    router_name TEXT    NOT NULL,
    at_start    INTEGER NOT NULL,
    retention   INTEGER NOT NULL,
    seen_at     INTEGER NOT NULL,
    details     TEXT,
    PRIMARY KEY (consumer, topic, program)
);

-- The schema version.
CREATE TABLE inbox_schema (version INTEGER NOT NULL);
INSERT INTO inbox_schema (version) VALUES (2);
