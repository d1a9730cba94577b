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
CREATE TABLE "inbox_stored_throttles" (
    consumer      TEXT    NOT NULL PRIMARY KEY,
    used          REAL    NOT NULL DEFAULT 0,
    started_at    INTEGER NOT NULL DEFAULT 0,
    spare_workers INTEGER NOT NULL DEFAULT 0,
    last_tenant   TEXT    NOT NULL DEFAULT '',
    limit_name    TEXT    NOT NULL DEFAULT '',
    limited_at    INTEGER NOT NULL DEFAULT 0
) WITHOUT ROWID;
CREATE TABLE "inbox_stored_rates" (
    consumer   TEXT    NOT NULL,
    tenant_id  TEXT    NOT NULL,
    used       REAL    NOT NULL,
    started_at INTEGER NOT NULL,
    expires_at INTEGER NOT NULL,
    PRIMARY KEY (tenant_id, consumer)
) WITHOUT ROWID;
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
CREATE INDEX "inbox_stored_rates_expiry" ON "inbox_stored_rates" (consumer, expires_at) WHERE expires_at > 0;
CREATE INDEX "inbox_stored_tenant_due" ON "inbox_stored" (consumer, state, tenant_id, due_at, seq) WHERE finished_at IS NULL AND length(tenant_id) >= 0;
CREATE INDEX "inbox_stored_tenant_key" ON "inbox_stored" (consumer, tenant_id, ordering_key, due_at, seq) WHERE finished_at IS NULL AND lease_token IS NULL AND length(tenant_id) >= 0;
INSERT INTO inbox_schema_history VALUES (1, 0, 1, '2027-01-09 14:37:37');
INSERT INTO inbox_schema_history VALUES (2, 1, 1, '2027-01-09 14:37:37');
INSERT INTO inbox_schema_history VALUES (3, 2, 1, '2027-01-09 14:37:37');
INSERT INTO inbox_schema_history VALUES (4, 3, 1, '2027-01-09 14:37:37');
INSERT INTO inbox_schema_history VALUES (5, 4, 1, '2027-01-09 14:37:37');
INSERT INTO inbox_schema_history VALUES (6, 5, 1, '2027-01-09 14:37:37');
INSERT INTO inbox_schema_history VALUES (7, 6, 1, '2027-01-09 14:37:37');
INSERT INTO inbox_schema_history VALUES (8, 7, 1, '2027-01-09 14:37:37');
INSERT INTO inbox_schema_history VALUES (9, 8, 1, '2027-01-09 14:37:37');
INSERT INTO inbox_schema_history VALUES (10, 9, 1, '2027-01-09 14:37:37');
INSERT INTO inbox_schema_history VALUES (11, 10, 1, '2027-01-09 14:37:37');
INSERT INTO inbox_schema_history VALUES (12, 11, 1, '2027-01-09 14:37:37');
INSERT INTO inbox_schema_history VALUES (13, 12, 1, '2027-01-09 14:37:37');
INSERT INTO inbox_schema_history VALUES (14, 13, 1, '2027-01-09 14:37:37');
INSERT INTO inbox_messages VALUES (1799505458187000, 'p', 'billing', 'finished, with a stale cancellation', '', NULL, NULL, NULL, -81860038895785624);
INSERT INTO inbox_messages VALUES (1799505458199000, 'p', 'billing', 'finished, with a stale erasure', '', NULL, NULL, NULL, 6635555652116226762);
INSERT INTO inbox_messages VALUES (1799505458255000, 'p', '(dead hook)/billing', 'refunded', '', NULL, NULL, NULL, 9069741284191356485);
INSERT INTO inbox_messages VALUES (1799505458341000, 'p', '(dead hook)/billing', 'refunded, accepted', '', NULL, NULL, NULL, 3006166713197192673);
INSERT INTO inbox_messages VALUES (1799505458497000, 'p', 'payments', 'retained, dead', '', NULL, NULL, NULL, 8415831057564970231);
INSERT INTO inbox_messages VALUES (1799505458600000, 'p', '(dead hook)/charge', 'retained, dead', '', NULL, NULL, NULL, 8415831057564970231);
INSERT INTO inbox_messages VALUES (1799505458601000, 'p', '(dead hook)/payments', 'retained, dead', '', NULL, NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1799505458871000, 'p', 'payments', 'retained, pending', '', NULL, NULL, NULL, 2835035395344116708);
INSERT INTO inbox_messages VALUES (1799505458881000, 'a', 'charge', 'retained, pending', '', NULL, NULL, NULL, 2835035395344116708);
INSERT INTO inbox_messages VALUES (1799505459070000, 'a', 'ended-pause', 'ended-pause', '', NULL, NULL, NULL, 4479700943830538847);
INSERT INTO inbox_messages VALUES (1799505459077000, 'a', 'billing', 'in both queues', '', NULL, NULL, NULL, -1952637314761524702);
INSERT INTO inbox_messages VALUES (1799505459085000, 'a', 'billing', 'pending, with a stale cancellation', '', NULL, NULL, NULL, 861528946646052426);
INSERT INTO inbox_messages VALUES (1799505459085000, 'a', 'billing', 'pending, with a stale erasure', '', NULL, NULL, NULL, -6126087606296972368);
INSERT INTO inbox_messages VALUES (1799505459099000, 'p', 'billing', 'canceled', '', NULL, NULL, NULL, -2620525333374531837);
INSERT INTO inbox_messages VALUES (1799505459119000, 'p', 'billing', 'erased', '', NULL, NULL, NULL, NULL);
INSERT INTO inbox_stored VALUES (1, 'billing', 'billing', 'finished, with a stale cancellation', '', NULL, NULL, X'7061796C6F6164206F662066696E69736865642C20776974682061207374616C652063616E63656C6C6174696F6E00FF', '{}', NULL, NULL, NULL, 1799505458034000, 'processed', 1, 0, NULL, NULL, NULL, NULL, 1799505458179000, NULL, 0, NULL, NULL, NULL, -81860038895785624, 0);
INSERT INTO inbox_stored VALUES (2, 'billing', 'billing', 'finished, with a stale erasure', '', NULL, NULL, X'7061796C6F6164206F662066696E69736865642C20776974682061207374616C65206572617375726500FF', '{}', NULL, NULL, NULL, 1799505458048000, 'processed', 1, 0, NULL, NULL, NULL, NULL, 1799505458199000, NULL, 0, NULL, NULL, NULL, 6635555652116226762, 0);
INSERT INTO inbox_stored VALUES (3, 'billing', 'billing', 'refunded, accepted', '', NULL, NULL, X'7061796C6F6164206F6620726566756E6465642C20616363657074656400FF', '{}', NULL, NULL, NULL, 1799505458219000, 'dead', 1, 1, NULL, NULL, NULL, 'the card was declined', 1799505458340000, NULL, 0, NULL, NULL, NULL, 3006166713197192673, 1);
INSERT INTO inbox_stored VALUES (4, 'billing', 'billing', 'refunded', '', NULL, NULL, X'7061796C6F6164206F6620726566756E64656400FF', '{"watermill-inbox-delivered":"{\"uuid\":\"cmVmdW5kZWQ=\",\"row\":\"billing refunded\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799505458255000, 'dead', 0, 1, NULL, NULL, NULL, 'the card was declined', 1799505458255000, NULL, 0, NULL, NULL, NULL, 9069741284191356485, 1);
INSERT INTO inbox_stored VALUES (5, 'charge', 'payments', 'retained, dead', '', NULL, NULL, X'7061796C6F6164206F662072657461696E65642C206465616400FF', '{"watermill-inbox-delivered":"{\"uuid\":\"cmV0YWluZWQsIGRlYWQ=\",\"row\":\"charge retained, dead\",\"intake\":{\"consumer\":\"payments\",\"id\":\"retained, dead\",\"content_digest\":8415831057564970231,\"retained\":true},\"accepted\":true}"}', NULL, NULL, NULL, 1799505458529000, 'dead', 1, 1, NULL, NULL, NULL, 'the card was declined', 1799505458595000, NULL, 0, NULL, NULL, NULL, 8415831057564970231, 1);
INSERT INTO inbox_stored VALUES (6, 'charge', 'payments', 'retained, pending', '', NULL, NULL, X'7061796C6F6164206F662072657461696E65642C2070656E64696E6700FF', '{"watermill-inbox-delivered":"{\"uuid\":\"cmV0YWluZWQsIHBlbmRpbmc=\",\"row\":\"charge retained, pending\",\"intake\":{\"consumer\":\"payments\",\"id\":\"retained, pending\",\"content_digest\":2835035395344116708,\"retained\":true},\"accepted\":true}"}', NULL, NULL, NULL, 1799505458882000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, 2835035395344116708, 0);
INSERT INTO inbox_stored VALUES (7, 'timed-pause (waits for its next try)', 'timed-pause', 'timed-pause', '', NULL, NULL, X'7061796C6F6164206F662074696D65642D706175736500FF', '{"watermill-inbox-delivered":"{\"uuid\":\"dGltZWQtcGF1c2U=\",\"row\":\"timed-pause timed-pause\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true}"}', NULL, NULL, NULL, 1799505459056000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, -5493448205422151720, 0);
INSERT INTO inbox_stored VALUES (8, 'endless-pause (waits for its next try)', 'endless-pause', 'endless-pause', '', NULL, NULL, X'7061796C6F6164206F6620656E646C6573732D706175736500FF', '{"watermill-inbox-delivered":"{\"uuid\":\"ZW5kbGVzcy1wYXVzZQ==\",\"row\":\"endless-pause endless-pause\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true}"}', NULL, NULL, NULL, 1799505459058000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, 6761369494393133216, 0);
INSERT INTO inbox_stored VALUES (9, 'ended-pause', 'ended-pause', 'ended-pause', '', NULL, NULL, X'7061796C6F6164206F6620656E6465642D706175736500FF', '{}', NULL, NULL, NULL, 1799505459071000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, 4479700943830538847, 0);
INSERT INTO inbox_stored VALUES (10, 'billing', 'billing', 'in both queues', '', NULL, NULL, X'7061796C6F6164206F6620696E20626F74682071756575657300FF', '{}', NULL, NULL, NULL, 1799505459077000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, -1952637314761524702, 0);
INSERT INTO inbox_stored VALUES (11, 'billing (waits for its next try)', 'billing', 'in both queues', '', NULL, NULL, X'7061796C6F6164206F6620696E20626F74682071756575657300FF', '{"watermill-inbox-delivered":"{\"uuid\":\"aW4gYm90aCBxdWV1ZXM=\",\"row\":\"billing in both queues\",\"broker\":true,\"key_confirmed\":true}"}', NULL, NULL, NULL, 1799509059079000, 'accepted', 0, 1, NULL, NULL, NULL, 'the provider is unavailable', NULL, NULL, 0, NULL, NULL, NULL, NULL, 0);
INSERT INTO inbox_stored VALUES (12, 'billing', 'billing', 'pending, with a stale cancellation', '', NULL, NULL, X'7061796C6F6164206F662070656E64696E672C20776974682061207374616C652063616E63656C6C6174696F6E00FF', '{}', NULL, NULL, NULL, 1799505459085000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, 861528946646052426, 0);
INSERT INTO inbox_stored VALUES (13, 'billing', 'billing', 'pending, with a stale erasure', '', NULL, NULL, X'7061796C6F6164206F662070656E64696E672C20776974682061207374616C65206572617375726500FF', '{}', NULL, NULL, NULL, 1799505459086000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, -6126087606296972368, 0);
INSERT INTO inbox_stored VALUES (14, 'billing', 'billing', 'canceled', '', NULL, NULL, X'7061796C6F6164206F662063616E63656C656400FF', '{}', NULL, NULL, NULL, 1799505459096000, 'canceled', 0, 0, NULL, NULL, NULL, NULL, 1799505459099000, NULL, 0, NULL, NULL, NULL, -2620525333374531837, 0);
INSERT INTO inbox_stored VALUES (15, 'billing', 'billing', 'erased', '', NULL, NULL, X'', '{}', NULL, NULL, NULL, 1799505459097000, 'canceled', 0, 0, NULL, NULL, NULL, NULL, 1799505459119000, 1799505459120000, 0, NULL, NULL, NULL, NULL, 0);
INSERT INTO inbox_failures VALUES ('billing', 'in both queues', 'billing', 1, 'the provider is unavailable', 1799505459078000, 1799505459078000, 0, 0);
INSERT INTO outbox_messages VALUES (1, 'invoices', 'finished, with a stale cancellation', '', NULL, NULL, X'7061796C6F6164206F662066696E69736865642C20776974682061207374616C652063616E63656C6C6174696F6E00FF', '{}', NULL, NULL, NULL, 1799505458048000, 'forwarded', 1, 0, NULL, NULL, NULL, NULL, 1799505458201000, NULL, 0, NULL, NULL, NULL);
INSERT INTO outbox_messages VALUES (2, 'invoices', 'finished, with a stale erasure', '', NULL, NULL, X'7061796C6F6164206F662066696E69736865642C20776974682061207374616C65206572617375726500FF', '{}', NULL, NULL, NULL, 1799505458049000, 'forwarded', 1, 0, NULL, NULL, NULL, NULL, 1799505458201000, NULL, 0, NULL, NULL, NULL);
INSERT INTO outbox_messages VALUES (3, 'receipts', 'receipt for retained, dead', '', NULL, NULL, X'7061796C6F6164206F66207265636569707420666F722072657461696E65642C206465616400FF', '{}', NULL, NULL, NULL, 1799505458498000, 'forwarded', 1, 0, NULL, NULL, NULL, NULL, 1799505458856000, NULL, 0, NULL, NULL, NULL);
INSERT INTO outbox_messages VALUES (4, 'receipts', 'receipt for retained, pending', '', NULL, NULL, X'7061796C6F6164206F66207265636569707420666F722072657461696E65642C2070656E64696E6700FF', '{}', NULL, NULL, NULL, 1799505458875000, 'forwarded', 1, 0, NULL, NULL, NULL, NULL, 1799505458941000, NULL, 0, NULL, NULL, NULL);
INSERT INTO outbox_messages VALUES (5, 'timed-pause', 'timed-pause', '', NULL, NULL, X'7061796C6F6164206F662074696D65642D706175736500FF', '{}', NULL, NULL, NULL, 1799505459075000, 'pending', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL);
INSERT INTO outbox_messages VALUES (6, 'ended-pause', 'ended-pause', '', NULL, NULL, X'7061796C6F6164206F6620656E6465642D706175736500FF', '{}', NULL, NULL, NULL, 1799505459076000, 'pending', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL);
INSERT INTO outbox_messages VALUES (7, 'endless-pause', 'endless-pause', '', NULL, NULL, X'7061796C6F6164206F6620656E646C6573732D706175736500FF', '{}', NULL, NULL, NULL, 1799505459076000, 'pending', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL);
INSERT INTO outbox_messages VALUES (8, 'invoices', 'pending, with a stale cancellation', '', NULL, NULL, X'7061796C6F6164206F662070656E64696E672C20776974682061207374616C652063616E63656C6C6174696F6E00FF', '{}', NULL, NULL, NULL, 1799505459090000, 'pending', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL);
INSERT INTO outbox_messages VALUES (9, 'invoices', 'pending, with a stale erasure', '', NULL, NULL, X'7061796C6F6164206F662070656E64696E672C20776974682061207374616C65206572617375726500FF', '{}', NULL, NULL, NULL, 1799505459096000, 'pending', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL);
INSERT INTO outbox_messages VALUES (10, 'invoices', 'canceled', '', NULL, NULL, X'7061796C6F6164206F662063616E63656C656400FF', '{}', NULL, NULL, NULL, 1799505459098000, 'canceled', 0, 0, NULL, NULL, NULL, NULL, 1799505459107000, NULL, 0, NULL, NULL, NULL);
INSERT INTO outbox_messages VALUES (11, 'invoices', 'erased', '', NULL, NULL, X'', '{}', NULL, NULL, NULL, 1799505459098000, 'canceled', 0, 0, NULL, NULL, NULL, NULL, 1799505459136000, 1799505459136000, 0, NULL, NULL, NULL);
INSERT INTO inbox_schema VALUES (2);
INSERT INTO inbox_schema_pauses VALUES ('inbox', 'timed-pause', 1799505458998000, 'operator', 'the provider is down', 1799591858997676);
INSERT INTO inbox_schema_pauses VALUES ('outbox', 'timed-pause', 1799505458999000, 'operator', 'the provider is down', 1799591858989462);
INSERT INTO inbox_schema_pauses VALUES ('inbox', 'endless-pause', 1799505459008000, 'operator', 'the provider is down', NULL);
INSERT INTO inbox_schema_pauses VALUES ('outbox', 'endless-pause', 1799505459009000, 'operator', 'the provider is down', NULL);
INSERT INTO inbox_schema_pauses VALUES ('inbox', 'ended-pause', 1799505459069000, 'operator', 'the provider is down', 1799505464068655);
INSERT INTO inbox_schema_pauses VALUES ('outbox', 'ended-pause', 1799505459070000, 'operator', 'the provider is down', 1799505464069343);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'billing', 1, 1799505420000000, 2, 2, 2, 1799505458394998);
INSERT INTO inbox_schema_activity VALUES ('outbox', '', 1, 1799505420000000, 4, 0, 0, 1799505458995999);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'billing', 60, 1799503200000000, 2, 2, 2, 1799505458394998);
INSERT INTO inbox_schema_activity VALUES ('outbox', '', 60, 1799503200000000, 4, 0, 0, 1799505458995999);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'payments', 1, 1799505420000000, 2, 0, 0, 1799505458995997);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'charge', 1, 1799505420000000, 0, 1, 1, 1799505458646998);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'payments', 60, 1799503200000000, 2, 0, 0, 1799505458995997);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'charge', 60, 1799503200000000, 0, 1, 1, 1799505458646998);
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'billing', 'refunded', 1799505458251000, 1, '', 'the card was declined');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'billing', 'refunded, accepted', 1799505458336000, 1, '', 'the card was declined');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'charge', 'retained, dead', 1799505458586000, 1, '', 'the card was declined');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'billing', 'in both queues', 1799505459083000, 1, '', 'the provider is unavailable');
INSERT INTO inbox_schema_consumers VALUES ('billing', 'billing', 'command-line-arguments', 'shop', 0, 3024000000000, 1799505458244000);
INSERT INTO inbox_schema_consumers VALUES ('payments', 'payments', 'command-line-arguments', 'shop', 0, 3024000000000, 1799505458693000);
INSERT INTO inbox_schema_consumers VALUES ('charge', 'charge', 'command-line-arguments', 'shop', 0, 3024000000000, 1799505458467000);
INSERT INTO inbox_schema_consumers VALUES ('timed-pause', 'timed-pause', 'command-line-arguments', 'shop', 1, 3024000000000, 1799505459050000);
INSERT INTO inbox_schema_consumers VALUES ('endless-pause', 'endless-pause', 'command-line-arguments', 'shop', 1, 3024000000000, 1799505459050000);
INSERT INTO inbox_stored_throttles VALUES ('charge', 0.0, 1799505458537000, 15, '', '', 0);
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence VALUES ('inbox_schema_history', 14);
INSERT INTO sqlite_sequence VALUES ('inbox_stored', 15);
INSERT INTO sqlite_sequence VALUES ('outbox_messages', 11);
