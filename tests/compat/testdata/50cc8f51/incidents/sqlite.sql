CREATE TABLE inbox_schema_history (
		id INTEGER PRIMARY KEY AUTOINCREMENT,
		version_id INTEGER NOT NULL,
		is_applied INTEGER NOT NULL,
		tstamp TIMESTAMP DEFAULT (datetime('now'))
	);
CREATE TABLE "inbox_messages" (
    recorded_at     INTEGER NOT NULL DEFAULT (CAST(unixepoch('subsec') * 1000000 AS INTEGER)),
    state           TEXT    NOT NULL DEFAULT 'p',
    consumer        TEXT    NOT NULL,
    message_id      TEXT    NOT NULL,
    tenant_id       TEXT    NOT NULL DEFAULT '',
    idempotency_key TEXT,
    receipt         TEXT,
    lease_until     INTEGER, digest INTEGER,
    PRIMARY KEY (consumer, message_id),
    CONSTRAINT "inbox_messages_lease_check" CHECK (
        state IN ('p', 'a') AND receipt IS NULL AND lease_until IS NULL
        OR state = 'l' AND receipt IS NOT NULL AND lease_until IS NOT NULL)
);
CREATE TABLE "inbox_stored" (
    seq             INTEGER PRIMARY KEY AUTOINCREMENT,
    consumer        TEXT    NOT NULL,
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
    due_at          INTEGER NOT NULL DEFAULT (CAST(unixepoch('subsec') * 1000000 AS INTEGER)),
    state           TEXT    NOT NULL DEFAULT 'accepted',
    attempt         INTEGER NOT NULL DEFAULT 0,
    rejections      INTEGER NOT NULL DEFAULT 0,
    lease_owner     TEXT,
    lease_token         TEXT,
    lease_until     INTEGER,
    last_error      TEXT,
    finished_at     INTEGER, erased_at INTEGER, stripped INTEGER NOT NULL DEFAULT 0, expired_leases INTEGER, first_expired_at INTEGER, last_expired_at INTEGER, digest INTEGER, must_run INTEGER NOT NULL DEFAULT 0,
    CONSTRAINT "inbox_stored_state_check" CHECK (state IN ('accepted', 'leased', 'processed', 'canceled', 'dead')),
    CONSTRAINT "inbox_stored_lease_check" CHECK (
        (state = 'leased') = (lease_token IS NOT NULL)
        AND (state = 'leased') = (lease_until IS NOT NULL)
        AND (state = 'leased') = (lease_owner IS NOT NULL)),
    CONSTRAINT "inbox_stored_finished_check" CHECK ((state IN ('processed', 'canceled', 'dead')) = (finished_at IS NOT NULL)),
    CONSTRAINT "inbox_stored_dead_check" CHECK (state <> 'dead' OR last_error IS NOT NULL)
);
CREATE TABLE "inbox_failures" (
    consumer        TEXT    NOT NULL,
    message_id      TEXT    NOT NULL,
    topic           TEXT    NOT NULL,
    attempts        INTEGER NOT NULL CONSTRAINT "inbox_failures_attempts_check" CHECK (attempts > 0),
    last_error      TEXT    NOT NULL,
    first_failed_at INTEGER NOT NULL DEFAULT (CAST(unixepoch('subsec') * 1000000 AS INTEGER)),
    last_failed_at  INTEGER NOT NULL DEFAULT (CAST(unixepoch('subsec') * 1000000 AS INTEGER)), must_run INTEGER NOT NULL DEFAULT 1, had_success INTEGER NOT NULL DEFAULT 0,
    PRIMARY KEY (consumer, message_id)
);
CREATE TABLE "outbox_messages" (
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
    lease_token         TEXT,
    lease_until     INTEGER,
    last_error      TEXT,
    finished_at     INTEGER, erased_at INTEGER, unclassified INTEGER NOT NULL DEFAULT 0, outage_error TEXT, outage_since INTEGER, outage_seen_at INTEGER,
    CONSTRAINT "outbox_messages_state_check" CHECK (state IN ('pending', 'leased', 'forwarded', 'canceled', 'dead')),
    CONSTRAINT "outbox_messages_lease_check" CHECK (
        (state = 'leased') = (lease_token IS NOT NULL)
        AND (state = 'leased') = (lease_until IS NOT NULL)
        AND (state = 'leased') = (lease_owner IS NOT NULL)),
    CONSTRAINT "outbox_messages_finished_check" CHECK ((state IN ('forwarded', 'canceled', 'dead')) = (finished_at IS NOT NULL)),
    CONSTRAINT "outbox_messages_dead_check" CHECK (state <> 'dead' OR last_error IS NOT NULL)
);
CREATE TABLE "inbox_schema" (version INTEGER NOT NULL);
CREATE TABLE "inbox_schema_pauses" (
    box       TEXT    NOT NULL,
    name      TEXT    NOT NULL,
    paused_at INTEGER NOT NULL,
    paused_by TEXT    NOT NULL,
    reason    TEXT    NOT NULL, ends_at INTEGER,
    PRIMARY KEY (box, name)
);
CREATE TABLE "inbox_schema_activity" (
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
CREATE TABLE "inbox_schema_attempts" (
    box        TEXT    NOT NULL,
    name       TEXT    NOT NULL,
    message_id TEXT    NOT NULL,
    failed_at  INTEGER NOT NULL,
    attempt    INTEGER NOT NULL,
    tenant_id  TEXT    NOT NULL,
    error_text TEXT    NOT NULL,
    PRIMARY KEY (box, name, message_id, failed_at)
);
CREATE TABLE "outbox_messages_schedules" (
    name       TEXT    PRIMARY KEY,
    done_until INTEGER NOT NULL
);
CREATE TABLE "outbox_messages_recurring" (
    schedule     TEXT NOT NULL,
    name         TEXT NOT NULL,
    cron         TEXT NOT NULL,
    zone_hash    TEXT NOT NULL,
    topic_hash   TEXT NOT NULL,
    payload_hash TEXT NOT NULL,
    since        INTEGER, metadata_hash TEXT, new_service INTEGER NOT NULL DEFAULT 0, program TEXT NOT NULL DEFAULT '',
    PRIMARY KEY (schedule, name)
);
CREATE TABLE "inbox_schema_routers" (
    id        TEXT    NOT NULL,
    name      TEXT    NOT NULL,
    host      TEXT    NOT NULL,
    version   TEXT    NOT NULL,
    consumers TEXT    NOT NULL,
    purge_lag INTEGER NOT NULL,
    seen_at   INTEGER NOT NULL, forwards INTEGER NOT NULL DEFAULT 0, standalone INTEGER NOT NULL DEFAULT 0, timeouts TEXT NOT NULL DEFAULT '[]',
    PRIMARY KEY (id)
);
CREATE TABLE "inbox_stored_overruns" (
    id         TEXT    NOT NULL,
    consumer   TEXT    NOT NULL,
    seq        INTEGER NOT NULL,
    started_at INTEGER NOT NULL,
    seen_at    INTEGER NOT NULL,
    PRIMARY KEY (id)
);
CREATE TABLE "inbox_schema_consumers" (
    consumer    TEXT    NOT NULL,
    topic       TEXT    NOT NULL,
    program     TEXT    NOT NULL,
    router_name TEXT    NOT NULL,
    at_start    INTEGER NOT NULL,
    retention   INTEGER NOT NULL,
    seen_at     INTEGER NOT NULL,
    PRIMARY KEY (consumer, topic, program)
);
CREATE UNIQUE INDEX "inbox_messages_key" ON "inbox_messages" (consumer, tenant_id, idempotency_key)
    WHERE idempotency_key IS NOT NULL;
CREATE INDEX "inbox_messages_age" ON "inbox_messages" (recorded_at);
CREATE UNIQUE INDEX "inbox_stored_id" ON "inbox_stored" (consumer, message_id);
CREATE INDEX "inbox_stored_due" ON "inbox_stored" (consumer, due_at, seq)
    WHERE state = 'accepted' AND ordering_key IS NULL;
CREATE INDEX "inbox_stored_expired" ON "inbox_stored" (consumer, lease_until, seq)
    WHERE state = 'leased' AND ordering_key IS NULL;
CREATE INDEX "inbox_stored_order" ON "inbox_stored" (consumer, ordering_key, seq)
    WHERE state IN ('accepted', 'leased') AND ordering_key IS NOT NULL;
CREATE INDEX "inbox_failures_age" ON "inbox_failures" (last_failed_at);
CREATE UNIQUE INDEX "outbox_messages_id" ON "outbox_messages" (topic, message_id);
CREATE UNIQUE INDEX "outbox_messages_key" ON "outbox_messages" (tenant_id, idempotency_key)
    WHERE idempotency_key IS NOT NULL;
CREATE INDEX "outbox_messages_due" ON "outbox_messages" (due_at, seq)
    WHERE state = 'pending' AND ordering_key IS NULL;
CREATE INDEX "outbox_messages_expired" ON "outbox_messages" (lease_until, seq)
    WHERE state = 'leased' AND ordering_key IS NULL;
CREATE INDEX "outbox_messages_order" ON "outbox_messages" (ordering_key, seq)
    WHERE state IN ('pending', 'leased') AND ordering_key IS NOT NULL;
CREATE INDEX "inbox_schema_attempts_age" ON "inbox_schema_attempts" (failed_at);
CREATE INDEX "outbox_messages_keyed" ON "outbox_messages" (state, due_at, seq) WHERE finished_at IS NULL AND ordering_key IS NOT NULL;
CREATE INDEX "outbox_messages_topic" ON "outbox_messages" (topic, (ordering_key IS NULL), due_at, seq) WHERE finished_at IS NULL AND lease_token IS NULL;
CREATE INDEX "outbox_messages_listed" ON "outbox_messages" (state, seq) WHERE lease_token IS NULL AND state <> 'forwarded';
CREATE INDEX "outbox_messages_seq" ON "outbox_messages" (seq) WHERE seq = seq;
CREATE INDEX "inbox_stored_keyed" ON "inbox_stored" (consumer, state, due_at, seq) WHERE finished_at IS NULL AND ordering_key IS NOT NULL;
CREATE INDEX "inbox_stored_failed" ON "inbox_stored" (consumer, state, seq) WHERE state <> 'processed' AND (last_error IS NOT NULL OR substr(consumer, -25) = ' (waits for its next try)');
CREATE INDEX "inbox_stored_failed_key" ON "inbox_stored" ( (CAST(metadata AS TEXT) GLOB '*"watermill-inbox-delivered":"*"generated_id?":true*' OR CAST(metadata AS TEXT) GLOB '*"watermill-inbox-delivered":"*"inner_id?":*'), idempotency_key) WHERE state <> 'processed' AND (last_error IS NOT NULL OR substr(consumer, -25) = ' (waits for its next try)');
CREATE INDEX "inbox_stored_seq" ON "inbox_stored" (seq) WHERE seq = seq;
CREATE INDEX "inbox_stored_finished" ON "inbox_stored" (state, stripped, finished_at, seq) WHERE finished_at IS NOT NULL;
CREATE INDEX "outbox_messages_finished" ON "outbox_messages" (state, finished_at, seq) WHERE finished_at IS NOT NULL;
CREATE INDEX "inbox_stored_lapsed" ON "inbox_stored" (seq) WHERE expired_leases IS NOT NULL;
CREATE INDEX "outbox_messages_outage" ON "outbox_messages" (seq) WHERE outage_error IS NOT NULL;
INSERT INTO inbox_schema_history VALUES (1, 0, 1, '2027-01-09 14:37:19');
INSERT INTO inbox_schema_history VALUES (2, 1, 1, '2027-01-09 14:37:19');
INSERT INTO inbox_schema_history VALUES (3, 2, 1, '2027-01-09 14:37:19');
INSERT INTO inbox_schema_history VALUES (4, 3, 1, '2027-01-09 14:37:19');
INSERT INTO inbox_schema_history VALUES (5, 4, 1, '2027-01-09 14:37:19');
INSERT INTO inbox_schema_history VALUES (6, 5, 1, '2027-01-09 14:37:19');
INSERT INTO inbox_schema_history VALUES (7, 6, 1, '2027-01-09 14:37:19');
INSERT INTO inbox_schema_history VALUES (8, 7, 1, '2027-01-09 14:37:19');
INSERT INTO inbox_schema_history VALUES (9, 8, 1, '2027-01-09 14:37:19');
INSERT INTO inbox_schema_history VALUES (10, 9, 1, '2027-01-09 14:37:19');
INSERT INTO inbox_schema_history VALUES (11, 10, 1, '2027-01-09 14:37:19');
INSERT INTO inbox_schema_history VALUES (12, 11, 1, '2027-01-09 14:37:19');
INSERT INTO inbox_schema_history VALUES (13, 12, 1, '2027-01-09 14:37:19');
INSERT INTO inbox_schema_history VALUES (14, 13, 1, '2027-01-09 14:37:19');
INSERT INTO inbox_messages VALUES (1799505445568000, 'a', 'one-crash', 'one-crash', '', NULL, NULL, NULL, 2483165786294810454);
INSERT INTO inbox_messages VALUES (1799505445648000, 'a', 'last-chance', 'last-chance', '', NULL, NULL, NULL, 4465847892280012106);
INSERT INTO inbox_messages VALUES (1799505445979000, 'a', 'at-limit', 'at-limit', '', NULL, NULL, NULL, 5039975013373156605);
INSERT INTO inbox_messages VALUES (1799505446515000, 'a', 'hook-crashed', 'hook-crashed', '', NULL, NULL, NULL, -5179493457399280465);
INSERT INTO inbox_messages VALUES (1799505451769000, 'p', 'projection', 'erased by ID', '', NULL, NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1799505451769000, 'p', 'projection', 'erased by tenant', 'globex', 'order 1', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1799505451770000, 'p', 'projection', 'not erased', 'acme', 'order 1', NULL, NULL, NULL);
INSERT INTO inbox_stored VALUES (1, 'compensated', 'orders', 'compensated', '', NULL, NULL, X'636F6D70656E736174656400FF', '{"customer":"Łukasz 😀"}', NULL, NULL, NULL, 1799505439945000, 'dead', 11, 5, NULL, NULL, NULL, 'the dead hook did not run, because an expired lease does not show that the handler failed: the lease expired before the delivery finished; the process may have crashed (expired leases: 5)', 1799505440678000, NULL, 0, NULL, NULL, NULL, -2859701593945774237, 1);
INSERT INTO inbox_stored VALUES (2, 'hook-skipped', 'orders', 'hook-skipped', '', NULL, NULL, X'686F6F6B2D736B697070656400FF', '{"customer":"Łukasz 😀"}', NULL, NULL, NULL, 1799505440461000, 'dead', 15, 7, NULL, NULL, NULL, 'the dead hook did not run, because an expired lease does not show that the handler failed: the lease expired before the delivery finished; the process may have crashed (expired leases: 7)', 1799505440721000, NULL, 0, NULL, NULL, NULL, -1984101015971487007, 1);
INSERT INTO inbox_stored VALUES (3, 'one-crash', 'orders', 'one-crash', '', NULL, NULL, X'6F6E652D637261736800FF', '{"customer":"Łukasz 😀"}', NULL, NULL, NULL, 1799505445644000, 'accepted', 2, 1, NULL, NULL, NULL, 'the lease expired before the delivery finished; the process may have crashed (expired leases: 1)', NULL, NULL, 0, 1, 1799505445591000, 1799505445591000, 2483165786294810454, 0);
INSERT INTO inbox_stored VALUES (4, 'last-chance', 'orders', 'last-chance', '', NULL, NULL, X'6C6173742D6368616E636500FF', '{"customer":"Łukasz 😀"}', NULL, NULL, NULL, 1799505445839000, 'accepted', 8, 4, NULL, NULL, NULL, 'the lease expired before the delivery finished; the process may have crashed (expired leases: 4)', NULL, NULL, 0, 4, 1799505445663000, 1799505445790000, 4465847892280012106, 0);
INSERT INTO inbox_stored VALUES (5, 'last-retry (waits for its next try)', 'orders', 'last-retry', '', NULL, NULL, X'6C6173742D726574727900FF', '{"customer":"Łukasz 😀","watermill-inbox-delivered":"{\"uuid\":\"bGFzdC1yZXRyeQ==\",\"row\":\"last-retry last-retry\",\"broker\":true,\"key_confirmed\":true}"}', NULL, NULL, NULL, 1799505445978000, 'accepted', 8, 5, NULL, NULL, NULL, 'the lease expired before the delivery finished; the process may have crashed (expired leases: 4)', NULL, NULL, 0, 4, 1799505445852000, 1799505445975000, NULL, 0);
INSERT INTO inbox_stored VALUES (6, 'at-limit', 'orders', 'at-limit', '', NULL, NULL, X'61742D6C696D697400FF', '{"customer":"Łukasz 😀"}', NULL, NULL, NULL, 1799505446221000, 'accepted', 10, 5, NULL, NULL, NULL, 'the lease expired before the delivery finished; the process may have crashed (expired leases: 5)', NULL, NULL, 0, 5, 1799505445984000, 1799505446173000, 5039975013373156605, 0);
INSERT INTO inbox_stored VALUES (7, 'retry-at-limit (waits for its next try)', 'orders', 'retry-at-limit', '', NULL, NULL, X'72657472792D61742D6C696D697400FF', '{"customer":"Łukasz 😀","watermill-inbox-delivered":"{\"uuid\":\"cmV0cnktYXQtbGltaXQ=\",\"row\":\"retry-at-limit retry-at-limit\",\"broker\":true,\"key_confirmed\":true}"}', NULL, NULL, NULL, 1799505446513000, 'accepted', 10, 6, NULL, NULL, NULL, 'the lease expired before the delivery finished; the process may have crashed (expired leases: 5)', NULL, NULL, 0, 5, 1799505446237000, 1799505446459000, NULL, 0);
INSERT INTO inbox_stored VALUES (8, 'hook-crashed', 'orders', 'hook-crashed', '', NULL, NULL, X'686F6F6B2D6372617368656400FF', '{"customer":"Łukasz 😀"}', NULL, NULL, NULL, 1799505446714000, 'accepted', 12, 6, NULL, NULL, NULL, 'the lease expired before the delivery finished; the process may have crashed (expired leases: 6)', NULL, NULL, 0, 6, 1799505446523000, 1799505446668000, -5179493457399280465, 0);
INSERT INTO inbox_stored VALUES (9, 'projection', '', 'erased by ID', '', NULL, NULL, X'', '{}', NULL, NULL, NULL, 1799505451783000, 'processed', 0, 0, NULL, NULL, NULL, NULL, 1799505451783000, 1799505451783000, 1, NULL, NULL, NULL, NULL, 0);
INSERT INTO inbox_stored VALUES (10, 'projection', '', 'erased by tenant', 'globex', NULL, NULL, X'', '{}', NULL, NULL, NULL, 1799505451795000, 'processed', 0, 0, NULL, NULL, NULL, NULL, 1799505451795000, 1799505451795000, 1, NULL, NULL, NULL, NULL, 0);
INSERT INTO inbox_failures VALUES ('last-retry', 'last-retry', 'orders', 1, 'the provider is unavailable', 1799505445840000, 1799505445840000, 0, 0);
INSERT INTO inbox_failures VALUES ('retry-at-limit', 'retry-at-limit', 'orders', 1, 'the provider is unavailable', 1799505446222000, 1799505446222000, 0, 0);
INSERT INTO outbox_messages VALUES (1, 'orders', 'unpublished', '', NULL, NULL, X'756E7075626C697368656400FF', '{"customer":"Łukasz 😀"}', NULL, NULL, NULL, 1799505446715000, 'pending', 4, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, 'outboxstore: the broker is unavailable: connection refused', 1799505446737000, 1799505450267000);
INSERT INTO inbox_schema VALUES (2);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'hook-skipped', 1, 1799505420000000, 0, 0, 1, 1799505445560976);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'compensated', 1, 1799505420000000, 0, 0, 1, 1799505445560998);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'hook-skipped', 60, 1799503200000000, 0, 0, 1, 1799505445560976);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'compensated', 60, 1799503200000000, 0, 0, 1, 1799505445560998);
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'compensated', 'compensated', 1799505440688000, 5, '', 'the dead hook did not run, because an expired lease does not show that the handler failed: the lease expired before the delivery finished; the process may have crashed (expired leases: 5)');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'hook-skipped', 'hook-skipped', 1799505440721000, 7, '', 'the dead hook did not run, because an expired lease does not show that the handler failed: the lease expired before the delivery finished; the process may have crashed (expired leases: 7)');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'last-retry', 'last-retry', 1799505445843000, 1, '', 'the provider is unavailable');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'retry-at-limit', 'retry-at-limit', 1799505446227000, 1, '', 'the provider is unavailable');
INSERT INTO inbox_schema_routers VALUES ('EPG5XLAM5GOZBU2W2CNREQ56W4', 'shop', 'shop-1', '(devel)', '["compensated","hook-skipped"]', 0, 1799505445510000, 0, 0, '["compensated"]');
INSERT INTO inbox_schema_routers VALUES ('42EYYNDVVOWRDRCVAXTJSNTDSV', 'Standalone forwarder', 'shop-1', '(devel)', '[]', 0, 1799505451722000, 1, 1, '[]');
INSERT INTO inbox_schema_consumers VALUES ('compensated', 'orders', 'command-line-arguments', 'shop', 1, 3024000000000, 1799505440506000);
INSERT INTO inbox_schema_consumers VALUES ('hook-skipped', 'orders', 'command-line-arguments', 'shop', 1, 3024000000000, 1799505440506000);
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence VALUES ('inbox_schema_history', 14);
INSERT INTO sqlite_sequence VALUES ('inbox_stored', 10);
INSERT INTO sqlite_sequence VALUES ('outbox_messages', 1);
