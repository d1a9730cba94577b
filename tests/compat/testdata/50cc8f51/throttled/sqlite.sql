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
INSERT INTO inbox_schema_history VALUES (1, 0, 1, '2027-01-09 14:37:48');
INSERT INTO inbox_schema_history VALUES (2, 1, 1, '2027-01-09 14:37:48');
INSERT INTO inbox_schema_history VALUES (3, 2, 1, '2027-01-09 14:37:48');
INSERT INTO inbox_schema_history VALUES (4, 3, 1, '2027-01-09 14:37:48');
INSERT INTO inbox_schema_history VALUES (5, 4, 1, '2027-01-09 14:37:48');
INSERT INTO inbox_schema_history VALUES (6, 5, 1, '2027-01-09 14:37:48');
INSERT INTO inbox_schema_history VALUES (7, 6, 1, '2027-01-09 14:37:48');
INSERT INTO inbox_schema_history VALUES (8, 7, 1, '2027-01-09 14:37:48');
INSERT INTO inbox_schema_history VALUES (9, 8, 1, '2027-01-09 14:37:48');
INSERT INTO inbox_schema_history VALUES (10, 9, 1, '2027-01-09 14:37:48');
INSERT INTO inbox_schema_history VALUES (11, 10, 1, '2027-01-09 14:37:48');
INSERT INTO inbox_schema_history VALUES (12, 11, 1, '2027-01-09 14:37:49');
INSERT INTO inbox_schema_history VALUES (13, 12, 1, '2027-01-09 14:37:49');
INSERT INTO inbox_schema_history VALUES (14, 13, 1, '2027-01-09 14:37:49');
INSERT INTO inbox_messages VALUES (1799505469197000, 'p', 'charge_intake', 'globex 1', 'globex', 'key of globex 1', NULL, NULL, -8894618188561752298);
INSERT INTO inbox_messages VALUES (1799505469218000, 'p', 'charge', 'globex 1', 'globex', 'key of globex 1', NULL, NULL, -8894618188561752298);
INSERT INTO inbox_messages VALUES (1799505469312000, 'p', 'charge_intake', 'globex 2', 'globex', 'key of globex 2', NULL, NULL, 2247922953274093874);
INSERT INTO inbox_messages VALUES (1799505469324000, 'p', 'charge', 'globex 2', 'globex', 'key of globex 2', NULL, NULL, 2247922953274093874);
INSERT INTO inbox_messages VALUES (1799505469368000, 'p', 'refund_intake', 'refund 1', '', 'key of refund 1', NULL, NULL, 2758025940023914461);
INSERT INTO inbox_messages VALUES (1799505469369000, 'p', 'refund', 'intake-key-6076a9cd65171f900e91edd2', '', 'key of refund 1', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1799505469369000, 'p', 'refund', 'intake-key-7f1c827bf5a7c3c62debc0e1', 'acme', 'key of refund 1', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1799505469379000, 'p', 'refund', 'refund 1', 'acme', '(intake "refund_intake", tenant "") key of refund 1', NULL, NULL, 2758025940023914461);
INSERT INTO inbox_messages VALUES (1799505469422000, 'p', 'refund_intake', 'refund 2', '', 'key of refund 2', NULL, NULL, -1597108390403239386);
INSERT INTO inbox_messages VALUES (1799505469423000, 'p', 'refund', 'intake-key-67940654b935b2b2b732c450', '', 'key of refund 2', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1799505469423000, 'p', 'refund', 'intake-key-da5c9a2b50ec81e3074e439a', 'globex', 'key of refund 2', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1799505469431000, 'p', 'refund', 'refund 2', 'globex', '(intake "refund_intake", tenant "") key of refund 2', NULL, NULL, -1597108390403239386);
INSERT INTO inbox_messages VALUES (1799505469435000, 'p', 'charge_intake', 'processed', 'acme', 'key of processed', NULL, NULL, -5136913967000482816);
INSERT INTO inbox_messages VALUES (1799505469448000, 'p', 'charge', 'processed', 'acme', 'key of processed', NULL, NULL, -5136913967000482816);
INSERT INTO inbox_messages VALUES (1799505469500000, 'p', 'charge_intake', 'retrying', 'acme', 'key of retrying', NULL, NULL, -111741919450516417);
INSERT INTO inbox_messages VALUES (1799505469502000, 'a', 'charge', 'retrying', 'acme', 'key of retrying', NULL, NULL, -111741919450516417);
INSERT INTO inbox_messages VALUES (1799505469571000, 'p', '(dead hook)/charge', 'dead', 'acme', 'key of dead', NULL, NULL, -6314130162586805373);
INSERT INTO inbox_messages VALUES (1799505469573000, 'p', '(dead hook)/charge_intake', 'dead', 'acme', 'key of dead', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1799505469616000, 'p', 'charge_intake', 'blocked', 'acme', 'key of blocked', NULL, NULL, -8570722624436623278);
INSERT INTO inbox_messages VALUES (1799505469624000, 'a', 'charge', 'blocked', 'acme', 'key of blocked', NULL, NULL, -8570722624436623278);
INSERT INTO inbox_messages VALUES (1799505469628000, 'p', 'charge_intake', 'scheduled', 'acme', 'key of scheduled', NULL, NULL, 1174723258230923863);
INSERT INTO inbox_messages VALUES (1799505469629000, 'a', 'charge', 'scheduled', 'acme', 'key of scheduled', NULL, NULL, 1174723258230923863);
INSERT INTO inbox_messages VALUES (1799505469630000, 'p', 'charge_intake', 'canceled', 'acme', 'key of canceled', NULL, NULL, 2458083962273871930);
INSERT INTO inbox_messages VALUES (1799505469719000, 'p', 'charge', 'canceled', 'acme', 'key of canceled', NULL, NULL, 2458083962273871930);
INSERT INTO inbox_messages VALUES (1799505469683000, 'p', '(dead hook)/charge_intake', 'dead in the intake', 'Łódź 😀', 'key of dead in the intake', NULL, NULL, 7079357014631012145);
INSERT INTO inbox_messages VALUES (1799505469693000, 'p', 'export_intake', 'crashed', 'acme', 'key of crashed', NULL, NULL, -4252424164650390044);
INSERT INTO inbox_messages VALUES (1799505469694000, 'a', 'export', 'crashed', 'acme', 'key of crashed', NULL, NULL, -4252424164650390044);
INSERT INTO inbox_messages VALUES (1799505469697000, 'p', 'export_intake', 'without a slot', '', 'key of without a slot', NULL, NULL, -3492764221919503072);
INSERT INTO inbox_messages VALUES (1799505469698000, 'a', 'export', 'without a slot', '', 'key of without a slot', NULL, NULL, -3492764221919503072);
INSERT INTO inbox_messages VALUES (1799505469703000, 'p', 'charge_intake', 'acme 1', 'acme', 'key of acme 1', NULL, NULL, -6479471640263141595);
INSERT INTO inbox_messages VALUES (1799505469704000, 'a', 'charge', 'acme 1', 'acme', 'key of acme 1', NULL, NULL, -6479471640263141595);
INSERT INTO inbox_messages VALUES (1799505469705000, 'p', 'charge_intake', 'acme 2', 'acme', 'key of acme 2', NULL, NULL, -4151666356743073659);
INSERT INTO inbox_messages VALUES (1799505469712000, 'a', 'charge', 'acme 2', 'acme', 'key of acme 2', NULL, NULL, -4151666356743073659);
INSERT INTO inbox_messages VALUES (1799505469788000, 'p', 'charge_intake', 'globex 3', 'globex', 'key of globex 3', NULL, NULL, -7902415555201430978);
INSERT INTO inbox_messages VALUES (1799505469789000, 'a', 'charge', 'globex 3', 'globex', 'key of globex 3', NULL, NULL, -7902415555201430978);
INSERT INTO inbox_messages VALUES (1799505469791000, 'p', 'charge_intake', 'globex 4', 'globex', 'key of globex 4', NULL, NULL, 5408349839498811675);
INSERT INTO inbox_messages VALUES (1799505469820000, 'a', 'charge', 'globex 4', 'globex', 'key of globex 4', NULL, NULL, 5408349839498811675);
INSERT INTO inbox_messages VALUES (1799505469839000, 'p', 'charge_intake', 'globex 5', 'globex', 'key of globex 5', NULL, NULL, -6849594622401666517);
INSERT INTO inbox_messages VALUES (1799505469844000, 'a', 'charge', 'globex 5', 'globex', 'key of globex 5', NULL, NULL, -6849594622401666517);
INSERT INTO inbox_messages VALUES (1799505469929000, 'p', 'refund_intake', 'refund 3', '', 'key of refund 3', NULL, NULL, -1035349360446983269);
INSERT INTO inbox_messages VALUES (1799505469930000, 'p', 'refund', 'intake-key-817c350d4c9ce1ef675f0977', '', 'key of refund 3', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1799505469930000, 'p', 'refund', 'intake-key-8866ffb3acd8635d2564ab5e', 'acme', 'key of refund 3', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1799505469930000, 'a', 'refund', 'refund 3', 'acme', '(intake "refund_intake", tenant "") key of refund 3', NULL, NULL, -1035349360446983269);
INSERT INTO inbox_messages VALUES (1799505469931000, 'p', 'refund_intake', 'refund 4', '', 'key of refund 4', NULL, NULL, -3376920291408987);
INSERT INTO inbox_messages VALUES (1799505469934000, 'p', 'refund', 'intake-key-2089fd9638ba4836dee67f32', '', 'key of refund 4', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1799505469935000, 'p', 'refund', 'intake-key-8141a2f2e270826c76a1bd17', 'Łódź 😀', 'key of refund 4', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1799505469935000, 'a', 'refund', 'refund 4', 'Łódź 😀', '(intake "refund_intake", tenant "") key of refund 4', NULL, NULL, -3376920291408987);
INSERT INTO inbox_messages VALUES (1799505469960000, 'p', 'refund_intake', 'refund 5', '', 'key of refund 5', NULL, NULL, 7312823175592844425);
INSERT INTO inbox_messages VALUES (1799505469962000, 'p', 'refund', 'intake-key-fc1ae64d44a7d052ce1876f1', '', 'key of refund 5', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1799505469962000, 'p', 'refund', 'intake-key-76c89b4f18892fcd2a49cd6d', 'globex', 'key of refund 5', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1799505469979000, 'a', 'refund', 'refund 5', 'globex', '(intake "refund_intake", tenant "") key of refund 5', NULL, NULL, 7312823175592844425);
INSERT INTO inbox_stored VALUES (1, 'charge', 'charge', 'globex 1', 'globex', 'key of globex 1', NULL, X'676C6F626578203100FF', '{"account":"","key":"key of globex 1","tenant":"globex","watermill-inbox-delivered":"{\"uuid\":\"Z2xvYmV4IDE=\",\"row\":\"charge globex 1\",\"intake\":{\"consumer\":\"charge_intake\",\"id\":\"globex 1\",\"tenant\":\"globex\",\"key\":\"key of globex 1\",\"content_digest\":-8894618188561752298},\"accepted\":true}"}', NULL, NULL, NULL, 1799505469200000, 'processed', 1, 0, NULL, NULL, NULL, NULL, 1799505469218000, NULL, 0, NULL, NULL, NULL, -8894618188561752298, 0);
INSERT INTO inbox_stored VALUES (2, 'charge', 'charge', 'globex 2', 'globex', 'key of globex 2', NULL, X'676C6F626578203200FF', '{"account":"","key":"key of globex 2","tenant":"globex","watermill-inbox-delivered":"{\"uuid\":\"Z2xvYmV4IDI=\",\"row\":\"charge globex 2\",\"intake\":{\"consumer\":\"charge_intake\",\"id\":\"globex 2\",\"tenant\":\"globex\",\"key\":\"key of globex 2\",\"content_digest\":2247922953274093874},\"accepted\":true}"}', NULL, NULL, NULL, 1799505469316000, 'processed', 1, 0, NULL, NULL, NULL, NULL, 1799505469324000, NULL, 0, NULL, NULL, NULL, 2247922953274093874, 0);
INSERT INTO inbox_stored VALUES (3, 'refund', 'refund', 'refund 1', 'acme', '(intake "refund_intake", tenant "") key of refund 1', NULL, X'726566756E64203100FF', '{"account":"","key":"key of refund 1","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"cmVmdW5kIDE=\",\"row\":\"refund refund 1\",\"intake\":{\"consumer\":\"refund_intake\",\"id\":\"refund 1\",\"key\":\"key of refund 1\",\"content_digest\":2758025940023914461,\"scoped\":true,\"reserved\":{\"target\":\"refund\",\"tenants\":[\"\",\"acme\"]}},\"accepted\":true}"}', NULL, NULL, NULL, 1799505469370000, 'processed', 1, 0, NULL, NULL, NULL, NULL, 1799505469379000, NULL, 0, NULL, NULL, NULL, 2758025940023914461, 0);
INSERT INTO inbox_stored VALUES (4, 'refund', 'refund', 'refund 2', 'globex', '(intake "refund_intake", tenant "") key of refund 2', NULL, X'726566756E64203200FF', '{"account":"","key":"key of refund 2","tenant":"globex","watermill-inbox-delivered":"{\"uuid\":\"cmVmdW5kIDI=\",\"row\":\"refund refund 2\",\"intake\":{\"consumer\":\"refund_intake\",\"id\":\"refund 2\",\"key\":\"key of refund 2\",\"content_digest\":-1597108390403239386,\"scoped\":true,\"reserved\":{\"target\":\"refund\",\"tenants\":[\"\",\"globex\"]}},\"accepted\":true}"}', NULL, NULL, NULL, 1799505469426000, 'processed', 1, 0, NULL, NULL, NULL, NULL, 1799505469431000, NULL, 0, NULL, NULL, NULL, -1597108390403239386, 0);
INSERT INTO inbox_stored VALUES (5, 'charge', 'charge', 'processed', 'acme', 'key of processed', NULL, X'70726F63657373656400FF', '{"account":"","key":"key of processed","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"cHJvY2Vzc2Vk\",\"row\":\"charge processed\",\"intake\":{\"consumer\":\"charge_intake\",\"id\":\"processed\",\"tenant\":\"acme\",\"key\":\"key of processed\",\"content_digest\":-5136913967000482816},\"accepted\":true}"}', NULL, NULL, NULL, 1799505469436000, 'processed', 1, 0, NULL, NULL, NULL, NULL, 1799505469446000, NULL, 0, NULL, NULL, NULL, -5136913967000482816, 0);
INSERT INTO inbox_stored VALUES (6, 'charge', 'charge', 'retrying', 'acme', 'key of retrying', 'account 1', X'7265747279696E6700FF', '{"account":"account 1","key":"key of retrying","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"cmV0cnlpbmc=\",\"row\":\"charge retrying\",\"intake\":{\"consumer\":\"charge_intake\",\"id\":\"retrying\",\"tenant\":\"acme\",\"key\":\"key of retrying\",\"content_digest\":-111741919450516417},\"accepted\":true}"}', NULL, NULL, NULL, 1799509498042085, 'accepted', 1, 1, NULL, NULL, NULL, 'the provider is unavailable', NULL, NULL, 0, NULL, NULL, NULL, -111741919450516417, 1);
INSERT INTO inbox_stored VALUES (7, 'charge', 'charge', 'dead', 'acme', 'key of dead', NULL, X'6465616400FF', '{"account":"","key":"key of dead","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"ZGVhZA==\",\"row\":\"charge dead\",\"intake\":{\"consumer\":\"charge_intake\",\"id\":\"dead\",\"tenant\":\"acme\",\"key\":\"key of dead\",\"content_digest\":-6314130162586805373},\"accepted\":true}"}', NULL, NULL, NULL, 1799505469562000, 'dead', 1, 1, NULL, NULL, NULL, 'the card was declined', 1799505469571000, NULL, 0, NULL, NULL, NULL, -6314130162586805373, 1);
INSERT INTO inbox_stored VALUES (8, 'charge', 'charge', 'blocked', 'acme', 'key of blocked', 'account 1', X'626C6F636B656400FF', '{"account":"account 1","key":"key of blocked","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"YmxvY2tlZA==\",\"row\":\"charge blocked\",\"intake\":{\"consumer\":\"charge_intake\",\"id\":\"blocked\",\"tenant\":\"acme\",\"key\":\"key of blocked\",\"content_digest\":-8570722624436623278},\"accepted\":true}"}', NULL, NULL, NULL, 1799505469625000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, -8570722624436623278, 0);
INSERT INTO inbox_stored VALUES (9, 'charge', 'charge', 'scheduled', 'acme', 'key of scheduled', NULL, X'7363686564756C656400FF', '{"account":"","key":"key of scheduled","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"c2NoZWR1bGVk\",\"row\":\"charge scheduled\",\"intake\":{\"consumer\":\"charge_intake\",\"id\":\"scheduled\",\"tenant\":\"acme\",\"key\":\"key of scheduled\",\"content_digest\":1174723258230923863},\"accepted\":true}"}', NULL, NULL, NULL, 1799509069628621, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, 1174723258230923863, 0);
INSERT INTO inbox_stored VALUES (10, 'charge', 'charge', 'canceled', 'acme', 'key of canceled', NULL, X'63616E63656C656400FF', '{"account":"","key":"key of canceled","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"Y2FuY2VsZWQ=\",\"row\":\"charge canceled\",\"intake\":{\"consumer\":\"charge_intake\",\"id\":\"canceled\",\"tenant\":\"acme\",\"key\":\"key of canceled\",\"content_digest\":2458083962273871930},\"accepted\":true}"}', NULL, NULL, NULL, 1799505469644000, 'canceled', 0, 0, NULL, NULL, NULL, NULL, 1799505469719000, NULL, 0, NULL, NULL, NULL, 2458083962273871930, 0);
INSERT INTO inbox_stored VALUES (11, 'charge_intake (waits for its next try)', 'charge', 'retrying in the intake', 'Łódź 😀', 'key of retrying in the intake', NULL, X'7265747279696E6720696E2074686520696E74616B6500FF', '{"account":"","key":"key of retrying in the intake","tenant":"Łódź 😀","watermill-inbox-delivered":"{\"uuid\":\"cmV0cnlpbmcgaW4gdGhlIGludGFrZQ==\",\"row\":\"charge_intake retrying in the intake\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799508760785981, 'accepted', 0, 1, NULL, NULL, NULL, 'the provider is unavailable', NULL, NULL, 0, NULL, NULL, NULL, -6871669798234837684, 1);
INSERT INTO inbox_stored VALUES (12, 'charge_intake', 'charge', 'dead in the intake', 'Łódź 😀', 'key of dead in the intake', NULL, X'6465616420696E2074686520696E74616B6500FF', '{"account":"","key":"key of dead in the intake","tenant":"Łódź 😀","watermill-inbox-delivered":"{\"uuid\":\"ZGVhZCBpbiB0aGUgaW50YWtl\",\"row\":\"charge_intake dead in the intake\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799505469682000, 'dead', 0, 1, NULL, NULL, NULL, 'the card was declined', 1799505469682000, NULL, 0, NULL, NULL, NULL, 7079357014631012145, 1);
INSERT INTO inbox_stored VALUES (13, 'export', 'export', 'crashed', 'acme', 'key of crashed', NULL, X'6372617368656400FF', '{"account":"","key":"key of crashed","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"Y3Jhc2hlZA==\",\"row\":\"export crashed\",\"intake\":{\"consumer\":\"export_intake\",\"id\":\"crashed\",\"tenant\":\"acme\",\"key\":\"key of crashed\",\"content_digest\":-4252424164650390044},\"accepted\":true}"}', NULL, NULL, NULL, 1799505469695000, 'leased', 1, 0, 'shop', 'PWNFUUH3XOSXQ4FKKNZHPBF4XA', 1799505469728000, NULL, NULL, NULL, 0, NULL, NULL, NULL, -4252424164650390044, 0);
INSERT INTO inbox_stored VALUES (14, 'export', 'export', 'without a slot', '', 'key of without a slot', NULL, X'776974686F7574206120736C6F7400FF', '{"account":"","key":"key of without a slot","tenant":"","watermill-inbox-delivered":"{\"uuid\":\"d2l0aG91dCBhIHNsb3Q=\",\"row\":\"export without a slot\",\"intake\":{\"consumer\":\"export_intake\",\"id\":\"without a slot\",\"key\":\"key of without a slot\",\"content_digest\":-3492764221919503072},\"accepted\":true}"}', NULL, NULL, NULL, 1799505469699000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, -3492764221919503072, 0);
INSERT INTO inbox_stored VALUES (15, 'charge', 'charge', 'acme 1', 'acme', 'key of acme 1', NULL, X'61636D65203100FF', '{"account":"","key":"key of acme 1","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"YWNtZSAx\",\"row\":\"charge acme 1\",\"intake\":{\"consumer\":\"charge_intake\",\"id\":\"acme 1\",\"tenant\":\"acme\",\"key\":\"key of acme 1\",\"content_digest\":-6479471640263141595},\"accepted\":true}"}', NULL, NULL, NULL, 1799505469704000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, -6479471640263141595, 0);
INSERT INTO inbox_stored VALUES (16, 'charge', 'charge', 'acme 2', 'acme', 'key of acme 2', NULL, X'61636D65203200FF', '{"account":"","key":"key of acme 2","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"YWNtZSAy\",\"row\":\"charge acme 2\",\"intake\":{\"consumer\":\"charge_intake\",\"id\":\"acme 2\",\"tenant\":\"acme\",\"key\":\"key of acme 2\",\"content_digest\":-4151666356743073659},\"accepted\":true}"}', NULL, NULL, NULL, 1799505469713000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, -4151666356743073659, 0);
INSERT INTO inbox_stored VALUES (17, 'charge', 'charge', 'globex 3', 'globex', 'key of globex 3', 'account 2', X'676C6F626578203300FF', '{"account":"account 2","key":"key of globex 3","tenant":"globex","watermill-inbox-delivered":"{\"uuid\":\"Z2xvYmV4IDM=\",\"row\":\"charge globex 3\",\"intake\":{\"consumer\":\"charge_intake\",\"id\":\"globex 3\",\"tenant\":\"globex\",\"key\":\"key of globex 3\",\"content_digest\":-7902415555201430978},\"accepted\":true}"}', NULL, NULL, NULL, 1799505469789000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, -7902415555201430978, 0);
INSERT INTO inbox_stored VALUES (18, 'charge', 'charge', 'globex 4', 'globex', 'key of globex 4', 'account 2', X'676C6F626578203400FF', '{"account":"account 2","key":"key of globex 4","tenant":"globex","watermill-inbox-delivered":"{\"uuid\":\"Z2xvYmV4IDQ=\",\"row\":\"charge globex 4\",\"intake\":{\"consumer\":\"charge_intake\",\"id\":\"globex 4\",\"tenant\":\"globex\",\"key\":\"key of globex 4\",\"content_digest\":5408349839498811675},\"accepted\":true}"}', NULL, NULL, NULL, 1799505469821000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, 5408349839498811675, 0);
INSERT INTO inbox_stored VALUES (19, 'charge', 'charge', 'globex 5', 'globex', 'key of globex 5', 'account 2', X'676C6F626578203500FF', '{"account":"account 2","key":"key of globex 5","tenant":"globex","watermill-inbox-delivered":"{\"uuid\":\"Z2xvYmV4IDU=\",\"row\":\"charge globex 5\",\"intake\":{\"consumer\":\"charge_intake\",\"id\":\"globex 5\",\"tenant\":\"globex\",\"key\":\"key of globex 5\",\"content_digest\":-6849594622401666517},\"accepted\":true}"}', NULL, NULL, NULL, 1799505469844000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, -6849594622401666517, 0);
INSERT INTO inbox_stored VALUES (20, 'refund', 'refund', 'refund 3', 'acme', '(intake "refund_intake", tenant "") key of refund 3', NULL, X'726566756E64203300FF', '{"account":"","key":"key of refund 3","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"cmVmdW5kIDM=\",\"row\":\"refund refund 3\",\"intake\":{\"consumer\":\"refund_intake\",\"id\":\"refund 3\",\"key\":\"key of refund 3\",\"content_digest\":-1035349360446983269,\"scoped\":true,\"reserved\":{\"target\":\"refund\",\"tenants\":[\"\",\"acme\"]}},\"accepted\":true}"}', NULL, NULL, NULL, 1799505469930000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, -1035349360446983269, 0);
INSERT INTO inbox_stored VALUES (21, 'refund', 'refund', 'refund 4', 'Łódź 😀', '(intake "refund_intake", tenant "") key of refund 4', NULL, X'726566756E64203400FF', '{"account":"","key":"key of refund 4","tenant":"Łódź 😀","watermill-inbox-delivered":"{\"uuid\":\"cmVmdW5kIDQ=\",\"row\":\"refund refund 4\",\"intake\":{\"consumer\":\"refund_intake\",\"id\":\"refund 4\",\"key\":\"key of refund 4\",\"content_digest\":-3376920291408987,\"scoped\":true,\"reserved\":{\"target\":\"refund\",\"tenants\":[\"\",\"Łódź 😀\"]}},\"accepted\":true}"}', NULL, NULL, NULL, 1799505469935000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, -3376920291408987, 0);
INSERT INTO inbox_stored VALUES (22, 'refund', 'refund', 'refund 5', 'globex', '(intake "refund_intake", tenant "") key of refund 5', NULL, X'726566756E64203500FF', '{"account":"","key":"key of refund 5","tenant":"globex","watermill-inbox-delivered":"{\"uuid\":\"cmVmdW5kIDU=\",\"row\":\"refund refund 5\",\"intake\":{\"consumer\":\"refund_intake\",\"id\":\"refund 5\",\"key\":\"key of refund 5\",\"content_digest\":7312823175592844425,\"scoped\":true,\"reserved\":{\"target\":\"refund\",\"tenants\":[\"\",\"globex\"]}},\"accepted\":true}"}', NULL, NULL, NULL, 1799505469990000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, 7312823175592844425, 0);
INSERT INTO inbox_stored VALUES (23, 'export_intake (waits for its next try)', 'export', 'paused in the intake', 'Łódź 😀', 'key of paused in the intake', '(paused backlog of "export")', X'70617573656420696E2074686520696E74616B6500FF', '{"account":"","key":"key of paused in the intake","tenant":"Łódź 😀","watermill-inbox-delivered":"{\"uuid\":\"cGF1c2VkIGluIHRoZSBpbnRha2U=\",\"row\":\"export_intake paused in the intake\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true}"}', NULL, NULL, NULL, 1799505499851820, 'accepted', 2, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, 1, 1799505470034000, 1799505470034000, 50284709481424274, 0);
INSERT INTO inbox_failures VALUES ('charge', 'retrying', 'charge', 1, 'the provider is unavailable', 1799505469513000, 1799505469513000, 1, 0);
INSERT INTO inbox_failures VALUES ('charge_intake', 'retrying in the intake', 'charge', 1, 'the provider is unavailable', 1799505469654000, 1799505469654000, 1, 0);
INSERT INTO inbox_schema VALUES (2);
INSERT INTO inbox_schema_pauses VALUES ('inbox', 'export_intake', 1799505470084000, '', '', NULL);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'refund', 1, 1799505420000000, 2, 0, 0, 1799505469713998);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'export_intake', 1, 1799505420000000, 2, 0, 0, 1799505469713996);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'refund_intake', 1, 1799505420000000, 5, 0, 0, 1799505470001992);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'charge', 1, 1799505420000000, 3, 2, 1, 1799505469713997);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'charge_intake', 1, 1799505420000000, 13, 2, 1, 1799505470001999);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'refund', 60, 1799503200000000, 2, 0, 0, 1799505469713998);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'export_intake', 60, 1799503200000000, 2, 0, 0, 1799505469713996);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'refund_intake', 60, 1799503200000000, 5, 0, 0, 1799505470001992);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'charge', 60, 1799503200000000, 3, 2, 1, 1799505469713997);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'charge_intake', 60, 1799503200000000, 13, 2, 1, 1799505470001999);
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'charge', 'retrying', 1799505469515000, 1, 'acme', 'the provider is unavailable');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'charge', 'dead', 1799505469570000, 1, 'acme', 'the card was declined');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'charge_intake', 'retrying in the intake', 1799505469668000, 1, 'Łódź 😀', 'the provider is unavailable');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'charge_intake', 'dead in the intake', 1799505469680000, 1, 'Łódź 😀', 'the card was declined');
INSERT INTO inbox_schema_consumers VALUES ('export_intake', 'export', 'command-line-arguments', 'shop', 1, 3024000000000, 1799505469756000);
INSERT INTO inbox_schema_consumers VALUES ('charge', 'charge', 'command-line-arguments', 'shop', 0, 3024000000000, 1799505469155000);
INSERT INTO inbox_schema_consumers VALUES ('refund', 'refund', 'command-line-arguments', 'shop', 0, 3024000000000, 1799505469155000);
INSERT INTO inbox_schema_consumers VALUES ('charge_intake', 'charge', 'command-line-arguments', 'shop', 1, 3024000000000, 1799505469756000);
INSERT INTO inbox_schema_consumers VALUES ('refund_intake', 'refund', 'command-line-arguments', 'shop', 1, 3024000000000, 1799505469756000);
INSERT INTO inbox_stored_throttles VALUES ('charge', 0.0, 1799505469563000, 15, 'acme', 'tenant_rate', 1799505469688000);
INSERT INTO inbox_stored_throttles VALUES ('refund', 1.9999993171296295, 1799505469430000, 15, 'globex', '', 0);
INSERT INTO inbox_stored_rates VALUES ('charge', 'acme', 2.9999985416666668, 1799505469563000, 1799764680000000);
INSERT INTO inbox_stored_rates VALUES ('charge', 'globex', 1.9999986689814815, 1799505469317000, 1799678280000000);
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence VALUES ('inbox_schema_history', 14);
INSERT INTO sqlite_sequence VALUES ('inbox_stored', 23);
