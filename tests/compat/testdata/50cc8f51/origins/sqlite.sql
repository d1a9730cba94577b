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
CREATE INDEX "inbox_stored_rates_expiry" ON "inbox_stored_rates" (consumer, expires_at) WHERE expires_at > 0;
CREATE INDEX "inbox_stored_tenant_due" ON "inbox_stored" (consumer, state, tenant_id, due_at, seq) WHERE finished_at IS NULL AND length(tenant_id) >= 0;
CREATE INDEX "inbox_stored_tenant_key" ON "inbox_stored" (consumer, tenant_id, ordering_key, due_at, seq) WHERE finished_at IS NULL AND lease_token IS NULL AND length(tenant_id) >= 0;
INSERT INTO inbox_schema_history VALUES (1, 0, 1, '2027-01-09 14:37:43');
INSERT INTO inbox_schema_history VALUES (2, 1, 1, '2027-01-09 14:37:43');
INSERT INTO inbox_schema_history VALUES (3, 2, 1, '2027-01-09 14:37:43');
INSERT INTO inbox_schema_history VALUES (4, 3, 1, '2027-01-09 14:37:43');
INSERT INTO inbox_schema_history VALUES (5, 4, 1, '2027-01-09 14:37:43');
INSERT INTO inbox_schema_history VALUES (6, 5, 1, '2027-01-09 14:37:43');
INSERT INTO inbox_schema_history VALUES (7, 6, 1, '2027-01-09 14:37:43');
INSERT INTO inbox_schema_history VALUES (8, 7, 1, '2027-01-09 14:37:43');
INSERT INTO inbox_schema_history VALUES (9, 8, 1, '2027-01-09 14:37:43');
INSERT INTO inbox_schema_history VALUES (10, 9, 1, '2027-01-09 14:37:43');
INSERT INTO inbox_schema_history VALUES (11, 10, 1, '2027-01-09 14:37:43');
INSERT INTO inbox_schema_history VALUES (12, 11, 1, '2027-01-09 14:37:43');
INSERT INTO inbox_schema_history VALUES (13, 12, 1, '2027-01-09 14:37:43');
INSERT INTO inbox_schema_history VALUES (14, 13, 1, '2027-01-09 14:37:43');
INSERT INTO inbox_messages VALUES (1799505464150000, 'p', 'payments', 'processed', 'Łódź 😀', 'key of processed', NULL, NULL, -6477047878910388732);
INSERT INTO inbox_messages VALUES (1799505464151000, 'p', 'charge', 'intake-key-0b7b9bc795b6caa56bcc951a', 'Łódź 😀', 'key of processed', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1799505464200000, 'p', 'charge', 'charge for processed', 'free plan', '(intake "payments", tenant "\u0141\u00f3d\u017a \U0001f600") key of processed', NULL, NULL, 6449134637022866492);
INSERT INTO inbox_messages VALUES (1799505464343000, 'p', 'payments', 'retrying', 'Łódź 😀', 'key of retrying', NULL, NULL, -4920437243644707097);
INSERT INTO inbox_messages VALUES (1799505464356000, 'p', 'charge', 'intake-key-63a7aecd1c560e4002dd6185', 'Łódź 😀', 'key of retrying', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1799505464356000, 'a', 'charge', 'charge for retrying', 'free plan', '(intake "payments", tenant "\u0141\u00f3d\u017a \U0001f600") key of retrying', NULL, NULL, 6882954672944518025);
INSERT INTO inbox_messages VALUES (1799505464483000, 'p', '(dead hook)/charge', 'charge for dead', 'free plan', '(intake "payments", tenant "\u0141\u00f3d\u017a \U0001f600") key of dead', NULL, NULL, -5623712712399458254);
INSERT INTO inbox_messages VALUES (1799505464483000, 'p', '(dead hook)/payments', 'dead', 'Łódź 😀', 'key of dead', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1799505464584000, 'p', '(dead hook)/shipping', 'timed dead', 'Łódź 😀', 'key of timed dead', NULL, NULL, -7997172763878972663);
INSERT INTO inbox_messages VALUES (1799505464618000, 'p', 'payments', 'hung', 'Łódź 😀', 'key of hung', NULL, NULL, -1683358475388613811);
INSERT INTO inbox_messages VALUES (1799505464618000, 'p', 'charge', 'intake-key-e6669726dbe4d557cebcad36', 'Łódź 😀', 'key of hung', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1799505464618000, 'a', 'charge', 'charge for hung', 'free plan', '(intake "payments", tenant "\u0141\u00f3d\u017a \U0001f600") key of hung', NULL, NULL, -2225679802252201322);
INSERT INTO inbox_messages VALUES (1799505464676000, 'p', '(dead hook)/payments', 'compensated', 'Łódź 😀', 'key of compensated', NULL, NULL, -1303372009892813067);
INSERT INTO inbox_messages VALUES (1799505464723000, 'p', 'payments', 'compensated', 'Łódź 😀', 'key of compensated', NULL, NULL, -1303372009892813067);
INSERT INTO inbox_messages VALUES (1799505464733000, 'p', 'charge', 'intake-key-dad546167442a2ed62679bae', 'Łódź 😀', 'key of compensated', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1799505464734000, 'a', 'charge', 'charge for compensated', 'free plan', '(intake "payments", tenant "\u0141\u00f3d\u017a \U0001f600") key of compensated', NULL, NULL, -3320824470970721727);
INSERT INTO inbox_messages VALUES (1799505464800000, 'p', 'payments', 'pending', 'Łódź 😀', 'key of pending', NULL, NULL, 2425496677785184347);
INSERT INTO inbox_messages VALUES (1799505464803000, 'p', 'charge', 'intake-key-a4165b970aca32fcd2861c97', 'Łódź 😀', 'key of pending', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1799505464804000, 'a', 'charge', 'charge for pending', 'free plan', '(intake "payments", tenant "\u0141\u00f3d\u017a \U0001f600") key of pending', NULL, NULL, 1001256780898340959);
INSERT INTO inbox_messages VALUES (1799505464813000, 'p', 'baskets', 'basket', 'Łódź 😀', 'key of basket', NULL, NULL, 2969137362675582194);
INSERT INTO inbox_messages VALUES (1799505464814000, 'p', 'charge', 'intake-key-09d885142cd3b2da51b8a5c7', 'Łódź 😀', 'key of basket', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1799505464814000, 'a', 'charge', 'charge for book in basket', 'free plan', '(intake "baskets", tenant "\u0141\u00f3d\u017a \U0001f600") key of basket', NULL, NULL, -8626002650675234707);
INSERT INTO inbox_messages VALUES (1799505464815000, 'a', 'charge', 'charge for lamp in basket', 'free plan', '(intake "baskets", tenant "\u0141\u00f3d\u017a \U0001f600", message 2) key of basket', NULL, NULL, -6057855858298626839);
INSERT INTO inbox_stored VALUES (1, 'charge', 'charge', 'charge for processed', 'free plan', '(intake "payments", tenant "\u0141\u00f3d\u017a \U0001f600") key of processed', NULL, X'7061796C6F6164206F662070726F63657373656400FF', '{"key":"key of processed","signature":"??","watermill-inbox-delivered":"{\"uuid\":\"Y2hhcmdlIGZvciBwcm9jZXNzZWQ=\",\"metadata\":[[\"a2V5\",\"a2V5IG9mIHByb2Nlc3NlZA==\"],[\"c2lnbmF0dXJl\",\"AP8=\"]],\"row\":\"charge charge for processed\",\"intake\":{\"consumer\":\"payments\",\"id\":\"processed\",\"tenant\":\"Łódź 😀\",\"key\":\"key of processed\",\"content_digest\":-6477047878910388732,\"topic\":\"payments\",\"scoped\":true,\"reserved\":{\"target\":\"charge\",\"tenants\":[\"Łódź 😀\"]}},\"accepted\":true}"}', NULL, NULL, NULL, 1799505464160000, 'processed', 1, 0, NULL, NULL, NULL, NULL, 1799505464192000, NULL, 0, NULL, NULL, NULL, 6449134637022866492, 0);
INSERT INTO inbox_stored VALUES (2, 'charge', 'charge', 'charge for retrying', 'free plan', '(intake "payments", tenant "\u0141\u00f3d\u017a \U0001f600") key of retrying', NULL, X'7061796C6F6164206F66207265747279696E6700FF', '{"key":"key of retrying","signature":"??","watermill-inbox-delivered":"{\"uuid\":\"Y2hhcmdlIGZvciByZXRyeWluZw==\",\"metadata\":[[\"a2V5\",\"a2V5IG9mIHJldHJ5aW5n\"],[\"c2lnbmF0dXJl\",\"AP8=\"]],\"row\":\"charge charge for retrying\",\"intake\":{\"consumer\":\"payments\",\"id\":\"retrying\",\"tenant\":\"Łódź 😀\",\"key\":\"key of retrying\",\"content_digest\":-4920437243644707097,\"topic\":\"payments\",\"scoped\":true,\"reserved\":{\"target\":\"charge\",\"tenants\":[\"Łódź 😀\"]}},\"accepted\":true}"}', NULL, NULL, NULL, 1799509249298573, 'accepted', 1, 1, NULL, NULL, NULL, 'the provider is unavailable', NULL, NULL, 0, NULL, NULL, NULL, 6882954672944518025, 1);
INSERT INTO inbox_stored VALUES (3, 'charge', 'charge', 'charge for dead', 'free plan', '(intake "payments", tenant "\u0141\u00f3d\u017a \U0001f600") key of dead', NULL, X'7061796C6F6164206F66206465616400FF', '{"key":"key of dead","signature":"??","watermill-inbox-delivered":"{\"uuid\":\"Y2hhcmdlIGZvciBkZWFk\",\"metadata\":[[\"c2lnbmF0dXJl\",\"AP8=\"],[\"a2V5\",\"a2V5IG9mIGRlYWQ=\"]],\"row\":\"charge charge for dead\",\"intake\":{\"consumer\":\"payments\",\"id\":\"dead\",\"tenant\":\"Łódź 😀\",\"key\":\"key of dead\",\"content_digest\":1717129438354500294,\"topic\":\"payments\",\"scoped\":true,\"reserved\":{\"target\":\"charge\",\"tenants\":[\"Łódź 😀\"]}},\"accepted\":true}"}', NULL, NULL, NULL, 1799505464460000, 'dead', 1, 1, NULL, NULL, NULL, 'the card was declined', 1799505464482000, NULL, 0, NULL, NULL, NULL, -5623712712399458254, 1);
INSERT INTO inbox_stored VALUES (4, 'shipping (waits for its next try)', 'shipping', 'timed retry', 'Łódź 😀', 'key of timed retry', NULL, X'7061796C6F6164206F662074696D656420726574727900FF', '{"key":"key of timed retry","signature":"??","watermill-inbox-delivered":"{\"uuid\":\"dGltZWQgcmV0cnk=\",\"metadata\":[[\"a2V5\",\"a2V5IG9mIHRpbWVkIHJldHJ5\"],[\"c2lnbmF0dXJl\",\"AP8=\"]],\"row\":\"shipping timed retry\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true,\"probed\":true,\"ack_deadline_ms\":1997}"}', NULL, NULL, NULL, 1799509536445068, 'accepted', 0, 1, NULL, NULL, NULL, 'the provider is unavailable', NULL, NULL, 0, NULL, NULL, NULL, 6501831518696581391, 1);
INSERT INTO inbox_stored VALUES (5, 'shipping', 'shipping', 'timed dead', 'Łódź 😀', 'key of timed dead', NULL, X'7061796C6F6164206F662074696D6564206465616400FF', '{"key":"key of timed dead","signature":"??","watermill-inbox-delivered":"{\"uuid\":\"dGltZWQgZGVhZA==\",\"metadata\":[[\"a2V5\",\"a2V5IG9mIHRpbWVkIGRlYWQ=\"],[\"c2lnbmF0dXJl\",\"AP8=\"]],\"row\":\"shipping timed dead\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true,\"probed\":true,\"ack_deadline_ms\":1994}"}', NULL, NULL, NULL, 1799505464581000, 'dead', 0, 1, NULL, NULL, NULL, 'the card was declined', 1799505464581000, NULL, 0, NULL, NULL, NULL, -7997172763878972663, 1);
INSERT INTO inbox_stored VALUES (6, 'charge', 'charge', 'charge for hung', 'free plan', '(intake "payments", tenant "\u0141\u00f3d\u017a \U0001f600") key of hung', NULL, X'7061796C6F6164206F662068756E6700FF', '{"key":"key of hung","signature":"??","watermill-inbox-delivered":"{\"uuid\":\"Y2hhcmdlIGZvciBodW5n\",\"metadata\":[[\"a2V5\",\"a2V5IG9mIGh1bmc=\"],[\"c2lnbmF0dXJl\",\"AP8=\"]],\"row\":\"charge charge for hung\",\"intake\":{\"consumer\":\"payments\",\"id\":\"hung\",\"tenant\":\"Łódź 😀\",\"key\":\"key of hung\",\"content_digest\":-1683358475388613811,\"topic\":\"payments\",\"scoped\":true,\"reserved\":{\"target\":\"charge\",\"tenants\":[\"Łódź 😀\"]}},\"accepted\":true}"}', NULL, NULL, NULL, 1799505464619000, 'leased', 1, 0, 'shop', 'BMRWQG5SUUND7YUE7PXV5RTIKF', 1799505464641000, NULL, NULL, NULL, 0, NULL, NULL, NULL, -2225679802252201322, 0);
INSERT INTO inbox_stored VALUES (9, 'charge', 'charge', 'charge for compensated', 'free plan', '(intake "payments", tenant "\u0141\u00f3d\u017a \U0001f600") key of compensated', NULL, X'7061796C6F6164206F6620636F6D70656E736174656400FF', '{"key":"key of compensated","signature":"??","watermill-inbox-delivered":"{\"uuid\":\"Y2hhcmdlIGZvciBjb21wZW5zYXRlZA==\",\"metadata\":[[\"c2lnbmF0dXJl\",\"AP8=\"],[\"a2V5\",\"a2V5IG9mIGNvbXBlbnNhdGVk\"]],\"row\":\"charge charge for compensated\",\"intake\":{\"consumer\":\"payments\",\"id\":\"compensated\",\"tenant\":\"Łódź 😀\",\"key\":\"key of compensated\",\"content_digest\":-1303372009892813067,\"topic\":\"payments\",\"scoped\":true,\"reserved\":{\"target\":\"charge\",\"tenants\":[\"Łódź 😀\"]},\"hooked\":true},\"accepted\":true}"}', NULL, NULL, NULL, 1799505464734000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, -3320824470970721727, 0);
INSERT INTO inbox_stored VALUES (10, 'charge', 'charge', 'charge for pending', 'free plan', '(intake "payments", tenant "\u0141\u00f3d\u017a \U0001f600") key of pending', NULL, X'7061796C6F6164206F662070656E64696E6700FF', '{"key":"key of pending","signature":"??","watermill-inbox-delivered":"{\"uuid\":\"Y2hhcmdlIGZvciBwZW5kaW5n\",\"metadata\":[[\"a2V5\",\"a2V5IG9mIHBlbmRpbmc=\"],[\"c2lnbmF0dXJl\",\"AP8=\"]],\"row\":\"charge charge for pending\",\"intake\":{\"consumer\":\"payments\",\"id\":\"pending\",\"tenant\":\"Łódź 😀\",\"key\":\"key of pending\",\"content_digest\":2425496677785184347,\"topic\":\"payments\",\"scoped\":true,\"reserved\":{\"target\":\"charge\",\"tenants\":[\"Łódź 😀\"]}},\"accepted\":true}"}', NULL, NULL, NULL, 1799505464804000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, 1001256780898340959, 0);
INSERT INTO inbox_stored VALUES (11, 'charge', 'charge', 'charge for book in basket', 'free plan', '(intake "baskets", tenant "\u0141\u00f3d\u017a \U0001f600") key of basket', NULL, X'7061796C6F6164206F66206261736B657400FF', '{"key":"key of basket","signature":"??","watermill-inbox-delivered":"{\"uuid\":\"Y2hhcmdlIGZvciBib29rIGluIGJhc2tldA==\",\"metadata\":[[\"c2lnbmF0dXJl\",\"AP8=\"],[\"a2V5\",\"a2V5IG9mIGJhc2tldA==\"]],\"row\":\"charge charge for book in basket\",\"intake\":{\"consumer\":\"baskets\",\"id\":\"basket\",\"tenant\":\"Łódź 😀\",\"key\":\"key of basket\",\"content_digest\":2969137362675582194,\"topic\":\"baskets\",\"scoped\":true,\"reserved\":{\"target\":\"charge\",\"tenants\":[\"Łódź 😀\"]}},\"accepted\":true}"}', NULL, NULL, NULL, 1799505464814000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, -8626002650675234707, 0);
INSERT INTO inbox_stored VALUES (12, 'charge', 'charge', 'charge for lamp in basket', 'free plan', '(intake "baskets", tenant "\u0141\u00f3d\u017a \U0001f600", message 2) key of basket', NULL, X'7061796C6F6164206F66206261736B657400FF', '{"key":"key of basket","signature":"??","watermill-inbox-delivered":"{\"uuid\":\"Y2hhcmdlIGZvciBsYW1wIGluIGJhc2tldA==\",\"metadata\":[[\"a2V5\",\"a2V5IG9mIGJhc2tldA==\"],[\"c2lnbmF0dXJl\",\"AP8=\"]],\"row\":\"charge charge for lamp in basket\",\"intake\":{\"consumer\":\"baskets\",\"id\":\"basket\",\"tenant\":\"Łódź 😀\",\"key\":\"key of basket\",\"content_digest\":2969137362675582194,\"topic\":\"baskets\",\"scoped\":true,\"reserved\":{\"target\":\"charge\",\"tenants\":[\"Łódź 😀\"]},\"sibling\":true},\"accepted\":true}"}', NULL, NULL, NULL, 1799505464820000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, -6057855858298626839, 0);
INSERT INTO inbox_failures VALUES ('charge', 'charge for retrying', 'charge', 1, 'the provider is unavailable', 1799505464375000, 1799505464375000, 1, 0);
INSERT INTO inbox_failures VALUES ('shipping', 'timed retry', 'shipping', 1, 'the provider is unavailable', 1799505464542000, 1799505464542000, 1, 0);
INSERT INTO inbox_schema VALUES (2);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'payments', 1, 1799505420000000, 6, 1, 1, 1799505464820999);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'charge', 1, 1799505420000000, 1, 2, 1, 1799505464512999);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'payments', 60, 1799503200000000, 6, 1, 1, 1799505464820999);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'charge', 60, 1799503200000000, 1, 2, 1, 1799505464512999);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'shipping', 1, 1799505420000000, 0, 2, 1, 1799505464587999);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'shipping', 60, 1799503200000000, 0, 2, 1, 1799505464587999);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'baskets', 1, 1799505420000000, 1, 0, 0, 1799505464820998);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'baskets', 60, 1799503200000000, 1, 0, 0, 1799505464820998);
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'charge', 'charge for retrying', 1799505464376000, 1, 'free plan', 'the provider is unavailable');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'charge', 'charge for dead', 1799505464481000, 1, 'free plan', 'the card was declined');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shipping', 'timed retry', 1799505464550000, 1, 'Łódź 😀', 'the provider is unavailable');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shipping', 'timed dead', 1799505464577000, 1, 'Łódź 😀', 'the card was declined');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'payments', 'compensated', 1799505464666000, 1, 'Łódź 😀', 'the card was declined');
INSERT INTO inbox_stored_overruns VALUES ('crashed process', 'charge', 6, 1799501864641000, 1799505464641000);
INSERT INTO inbox_schema_consumers VALUES ('payments', 'payments', 'command-line-arguments', 'shop', 1, 3024000000000, 1799505464793000);
INSERT INTO inbox_schema_consumers VALUES ('charge', 'charge', 'command-line-arguments', 'shop', 0, 3024000000000, 1799505464444000);
INSERT INTO inbox_schema_consumers VALUES ('shipping', 'shipping', 'command-line-arguments', 'shop', 0, 3024000000000, 1799505464569000);
INSERT INTO inbox_schema_consumers VALUES ('baskets', 'baskets', 'command-line-arguments', 'shop', 1, 3024000000000, 1799505464793000);
INSERT INTO inbox_stored_throttles VALUES ('charge', 0.0, 1799505464470000, 15, 'free plan', '', 0);
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence VALUES ('inbox_schema_history', 14);
INSERT INTO sqlite_sequence VALUES ('inbox_stored', 12);
