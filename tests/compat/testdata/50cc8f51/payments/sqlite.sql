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
CREATE INDEX "inbox_stored_keyed" ON "inbox_stored" (consumer, state, due_at, seq) WHERE finished_at IS NULL AND ordering_key IS NOT NULL;
CREATE INDEX "inbox_stored_failed" ON "inbox_stored" (consumer, state, seq) WHERE state <> 'processed' AND (last_error IS NOT NULL OR substr(consumer, -25) = ' (waits for its next try)');
CREATE INDEX "inbox_stored_failed_key" ON "inbox_stored" ( (CAST(metadata AS TEXT) GLOB '*"watermill-inbox-delivered":"*"generated_id?":true*' OR CAST(metadata AS TEXT) GLOB '*"watermill-inbox-delivered":"*"inner_id?":*'), idempotency_key) WHERE state <> 'processed' AND (last_error IS NOT NULL OR substr(consumer, -25) = ' (waits for its next try)');
CREATE INDEX "inbox_stored_seq" ON "inbox_stored" (seq) WHERE seq = seq;
CREATE INDEX "outbox_messages_keyed" ON "outbox_messages" (state, due_at, seq) WHERE finished_at IS NULL AND ordering_key IS NOT NULL;
CREATE INDEX "outbox_messages_topic" ON "outbox_messages" (topic, (ordering_key IS NULL), due_at, seq) WHERE finished_at IS NULL AND lease_token IS NULL;
CREATE INDEX "outbox_messages_listed" ON "outbox_messages" (state, seq) WHERE lease_token IS NULL AND state <> 'forwarded';
CREATE INDEX "outbox_messages_seq" ON "outbox_messages" (seq) WHERE seq = seq;
CREATE INDEX "inbox_stored_finished" ON "inbox_stored" (state, stripped, finished_at, seq) WHERE finished_at IS NOT NULL;
CREATE INDEX "outbox_messages_finished" ON "outbox_messages" (state, finished_at, seq) WHERE finished_at IS NOT NULL;
CREATE INDEX "inbox_stored_lapsed" ON "inbox_stored" (seq) WHERE expired_leases IS NOT NULL;
CREATE INDEX "outbox_messages_outage" ON "outbox_messages" (seq) WHERE outage_error IS NOT NULL;
INSERT INTO inbox_schema_history VALUES (1, 0, 1, '2027-01-09 14:37:04');
INSERT INTO inbox_schema_history VALUES (2, 1, 1, '2027-01-09 14:37:04');
INSERT INTO inbox_schema_history VALUES (3, 2, 1, '2027-01-09 14:37:04');
INSERT INTO inbox_schema_history VALUES (4, 3, 1, '2027-01-09 14:37:04');
INSERT INTO inbox_schema_history VALUES (5, 4, 1, '2027-01-09 14:37:04');
INSERT INTO inbox_schema_history VALUES (6, 5, 1, '2027-01-09 14:37:04');
INSERT INTO inbox_schema_history VALUES (7, 6, 1, '2027-01-09 14:37:04');
INSERT INTO inbox_schema_history VALUES (8, 7, 1, '2027-01-09 14:37:04');
INSERT INTO inbox_schema_history VALUES (9, 8, 1, '2027-01-09 14:37:04');
INSERT INTO inbox_schema_history VALUES (10, 9, 1, '2027-01-09 14:37:04');
INSERT INTO inbox_schema_history VALUES (11, 10, 1, '2027-01-09 14:37:04');
INSERT INTO inbox_schema_history VALUES (12, 11, 1, '2027-01-09 14:37:04');
INSERT INTO inbox_schema_history VALUES (13, 12, 1, '2027-01-09 14:37:04');
INSERT INTO inbox_schema_history VALUES (14, 13, 1, '2027-01-09 14:37:04');
INSERT INTO inbox_messages VALUES (1799505424942000, 'p', 'charge', 'processed', '', NULL, NULL, NULL, 5738805371208414284);
INSERT INTO inbox_messages VALUES (1799505424981000, 'p', 'capture', 'processed', '', NULL, NULL, NULL, 6553874226195600134);
INSERT INTO inbox_messages VALUES (1799505424983000, 'a', 'charge', 'retrying', '', NULL, NULL, NULL, 2774561021984898226);
INSERT INTO inbox_messages VALUES (1799505425143000, 'a', 'charge', 'succeeded', '', NULL, NULL, NULL, 8968931842092399190);
INSERT INTO inbox_messages VALUES (1799505425389000, 'p', '(dead hook)/charge', 'compensated', '', NULL, NULL, NULL, -7121446365308947535);
INSERT INTO inbox_messages VALUES (1799505425419000, 'p', '(dead hook)/capture', 'compensated', '', NULL, NULL, NULL, 6162830291148455362);
INSERT INTO inbox_messages VALUES (1799505425536000, 'a', 'charge', 'waiting', '', NULL, NULL, NULL, 3940591025772942637);
INSERT INTO inbox_messages VALUES (1799505425545000, 'a', 'charge', 'scheduled', '', NULL, NULL, NULL, -6358981026916202506);
INSERT INTO inbox_messages VALUES (1799505425548000, 'p', 'charge', 'canceled', '', NULL, NULL, NULL, 2838817230491158510);
INSERT INTO inbox_stored VALUES (1, 'charge', 'charge', 'processed', '', NULL, NULL, X'7B226F72646572223A226368617267652070726F636573736564222C2263656E7473223A313939397D', '{"customer":"Łukasz 😀"}', 'application/json', NULL, NULL, 1799505424897000, 'processed', 1, 0, NULL, NULL, NULL, NULL, 1799505424941000, NULL, 0, NULL, NULL, NULL, 5738805371208414284, 0);
INSERT INTO inbox_stored VALUES (2, 'charge', 'charge', 'retrying', '', NULL, NULL, X'7B226F72646572223A22636861726765207265747279696E67222C2263656E7473223A313939397D', '{"customer":"Łukasz 😀"}', 'application/json', NULL, NULL, 1799508970562293, 'accepted', 1, 1, NULL, NULL, NULL, 'the provider is unavailable', NULL, NULL, 0, NULL, NULL, NULL, 2774561021984898226, 1);
INSERT INTO inbox_stored VALUES (3, 'capture (waits for its next try)', 'orders', 'retrying', '', NULL, NULL, X'7B226F72646572223A2263617074757265207265747279696E67222C2263656E7473223A313939397D', '{"customer":"Łukasz 😀","watermill-inbox-delivered":"{\"uuid\":\"cmV0cnlpbmc=\",\"row\":\"capture retrying\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799508358454632, 'accepted', 0, 1, NULL, NULL, NULL, 'the provider is unavailable', NULL, NULL, 0, NULL, NULL, NULL, 9004564019642547735, 1);
INSERT INTO inbox_stored VALUES (4, 'charge', 'charge', 'succeeded', '', NULL, NULL, X'7B226F72646572223A2263686172676520737563636565646564222C2263656E7473223A313939397D', '{"customer":"Łukasz 😀"}', 'application/json', NULL, NULL, 1799508556454335, 'accepted', 1, 1, NULL, NULL, NULL, 'the order cannot be updated', NULL, NULL, 0, NULL, NULL, NULL, 8968931842092399190, 1);
INSERT INTO inbox_stored VALUES (5, 'capture (waits for its next try)', 'orders', 'succeeded', '', NULL, NULL, X'7B226F72646572223A226361707475726520737563636565646564222C2263656E7473223A313939397D', '{"customer":"Łukasz 😀","watermill-inbox-delivered":"{\"uuid\":\"c3VjY2VlZGVk\",\"row\":\"capture succeeded\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799508446312986, 'accepted', 0, 1, NULL, NULL, NULL, 'the order cannot be updated', NULL, NULL, 0, NULL, NULL, NULL, 6871550612327572591, 1);
INSERT INTO inbox_stored VALUES (6, 'charge', 'charge', 'dead', '', NULL, NULL, X'7B226F72646572223A226368617267652064656164222C2263656E7473223A313939397D', '{"customer":"Łukasz 😀"}', 'application/json', NULL, NULL, 1799505425456000, 'dead', 1, 1, NULL, NULL, NULL, 'the provider is unavailable', 1799505425456000, NULL, 0, NULL, NULL, NULL, 7711940278920405821, 1);
INSERT INTO inbox_stored VALUES (7, 'capture', 'orders', 'dead', '', NULL, NULL, X'7B226F72646572223A22636170747572652064656164222C2263656E7473223A313939397D', '{"customer":"Łukasz 😀","watermill-inbox-delivered":"{\"uuid\":\"ZGVhZA==\",\"row\":\"capture dead\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799505425520000, 'dead', 0, 1, NULL, NULL, NULL, 'the provider is unavailable', 1799505425520000, NULL, 0, NULL, NULL, NULL, 6862052441203164082, 1);
INSERT INTO inbox_stored VALUES (8, 'charge', 'charge', 'compensated', '', NULL, NULL, X'7B226F72646572223A2263686172676520636F6D70656E7361746564222C2263656E7473223A313939397D', '{"customer":"Łukasz 😀"}', 'application/json', NULL, NULL, 1799505425375000, 'dead', 1, 1, NULL, NULL, NULL, 'the card was declined', 1799505425389000, NULL, 0, NULL, NULL, NULL, -7121446365308947535, 1);
INSERT INTO inbox_stored VALUES (9, 'capture', 'orders', 'compensated', '', NULL, NULL, X'7B226F72646572223A226361707475726520636F6D70656E7361746564222C2263656E7473223A313939397D', '{"customer":"Łukasz 😀","watermill-inbox-delivered":"{\"uuid\":\"Y29tcGVuc2F0ZWQ=\",\"row\":\"capture compensated\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799505425418000, 'dead', 0, 1, NULL, NULL, NULL, 'the card was declined', 1799505425418000, NULL, 0, NULL, NULL, NULL, 6162830291148455362, 1);
INSERT INTO inbox_stored VALUES (10, 'charge', 'charge', 'waiting', '', NULL, NULL, X'7B226F72646572223A226368617267652077616974696E67222C2263656E7473223A313939397D', '{"customer":"Łukasz 😀"}', 'application/json', NULL, NULL, 1799505425538000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, 3940591025772942637, 0);
INSERT INTO inbox_stored VALUES (11, 'charge', 'charge', 'scheduled', '', NULL, NULL, X'7B226F72646572223A22636861726765207363686564756C6564222C2263656E7473223A313939397D', '{"customer":"Łukasz 😀"}', 'application/json', NULL, NULL, 1799591825544821, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, -6358981026916202506, 0);
INSERT INTO inbox_stored VALUES (12, 'charge', 'charge', 'canceled', '', NULL, NULL, X'7B226F72646572223A226368617267652063616E63656C6564222C2263656E7473223A313939397D', '{"customer":"Łukasz 😀"}', 'application/json', NULL, NULL, 1799505425547000, 'canceled', 0, 0, NULL, NULL, NULL, NULL, 1799505425548000, NULL, 0, NULL, NULL, NULL, 2838817230491158510, 0);
INSERT INTO inbox_failures VALUES ('charge', 'retrying', 'charge', 1, 'the provider is unavailable', 1799505425053000, 1799505425053000, 1, 0);
INSERT INTO inbox_failures VALUES ('capture', 'retrying', 'orders', 1, 'the provider is unavailable', 1799505425138000, 1799505425138000, 1, 0);
INSERT INTO inbox_failures VALUES ('charge', 'succeeded', 'charge', 1, 'the order cannot be updated', 1799505425166000, 1799505425166000, 1, 1);
INSERT INTO inbox_failures VALUES ('capture', 'succeeded', 'orders', 1, 'the order cannot be updated', 1799505425235000, 1799505425235000, 1, 1);
INSERT INTO inbox_schema VALUES (2);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'capture', 1, 1799505420000000, 1, 3, 1, 1799505425528998);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'charge', 1, 1799505420000000, 1, 3, 1, 1799505425528999);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'capture', 60, 1799503200000000, 1, 3, 1, 1799505425528998);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'charge', 60, 1799503200000000, 1, 3, 1, 1799505425528999);
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'charge', 'retrying', 1799505425057000, 1, '', 'the provider is unavailable');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'capture', 'retrying', 1799505425141000, 1, '', 'the provider is unavailable');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'charge', 'succeeded', 1799505425166000, 1, '', 'the order cannot be updated');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'capture', 'succeeded', 1799505425244000, 1, '', 'the order cannot be updated');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'charge', 'dead', 1799505425330000, 1, '', 'the provider is unavailable');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'capture', 'dead', 1799505425357000, 1, '', 'the provider is unavailable');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'charge', 'compensated', 1799505425388000, 1, '', 'the card was declined');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'capture', 'compensated', 1799505425400000, 1, '', 'the card was declined');
INSERT INTO inbox_schema_consumers VALUES ('charge', 'charge', 'example.com/shop', 'shop', 1, 3024000000000, 1799505424889000);
INSERT INTO inbox_schema_consumers VALUES ('capture', 'orders', 'example.com/shop', 'shop', 1, 3024000000000, 1799505424889000);
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence VALUES ('inbox_schema_history', 14);
INSERT INTO sqlite_sequence VALUES ('inbox_stored', 12);
