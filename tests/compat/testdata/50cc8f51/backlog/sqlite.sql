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
INSERT INTO inbox_schema_history VALUES (1, 0, 1, '2027-01-09 14:37:10');
INSERT INTO inbox_schema_history VALUES (2, 1, 1, '2027-01-09 14:37:10');
INSERT INTO inbox_schema_history VALUES (3, 2, 1, '2027-01-09 14:37:10');
INSERT INTO inbox_schema_history VALUES (4, 3, 1, '2027-01-09 14:37:10');
INSERT INTO inbox_schema_history VALUES (5, 4, 1, '2027-01-09 14:37:10');
INSERT INTO inbox_schema_history VALUES (6, 5, 1, '2027-01-09 14:37:10');
INSERT INTO inbox_schema_history VALUES (7, 6, 1, '2027-01-09 14:37:10');
INSERT INTO inbox_schema_history VALUES (8, 7, 1, '2027-01-09 14:37:10');
INSERT INTO inbox_schema_history VALUES (9, 8, 1, '2027-01-09 14:37:10');
INSERT INTO inbox_schema_history VALUES (10, 9, 1, '2027-01-09 14:37:10');
INSERT INTO inbox_schema_history VALUES (11, 10, 1, '2027-01-09 14:37:10');
INSERT INTO inbox_schema_history VALUES (12, 11, 1, '2027-01-09 14:37:10');
INSERT INTO inbox_schema_history VALUES (13, 12, 1, '2027-01-09 14:37:10');
INSERT INTO inbox_schema_history VALUES (14, 13, 1, '2027-01-09 14:37:10');
INSERT INTO inbox_messages VALUES (1799505430784000, 'p', 'billing', 'plain, handled before rename', '', NULL, NULL, NULL, 8522682467097725089);
INSERT INTO inbox_messages VALUES (1799505430805000, 'a', 'shop/billing', '(since then the consumer has this name)', '', NULL, NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1799505430805000, 'a', 'shop/shipping', '(since then the consumer has this name)', '', NULL, NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1799505430813000, 'p', 'shop/billing', 'plain, handled', '', NULL, NULL, NULL, -5218226246592465670);
INSERT INTO inbox_messages VALUES (1799505430820000, 'p', 'shop/billing', 'binary header, handled', 'acme', 'key of binary header, handled', NULL, NULL, 6836232144374682113);
INSERT INTO inbox_messages VALUES (1799505430822000, 'p', 'shop/billing', 'nil payload, handled', 'acme', 'key of nil payload, handled', NULL, NULL, 5230487185361821253);
INSERT INTO inbox_messages VALUES (1799505430825000, 'p', 'shop/shipping', 'custom id, handled', 'acme', 'key of custom id, handled', NULL, NULL, -7923234060555298024);
INSERT INTO inbox_messages VALUES (1799505430888000, 'p', 'shop/billing', 'accepted, handled', 'acme', 'key of accepted, handled', NULL, NULL, -5206923876533496844);
INSERT INTO inbox_messages VALUES (1799505430915000, 'a', 'shop/billing', 'accepted, retrying', 'acme', 'key of accepted, retrying', NULL, NULL, 2953285227003536006);
INSERT INTO inbox_messages VALUES (1799505430951000, 'a', 'shop/billing', 'accepted, blocking', 'acme', 'key of accepted, blocking', NULL, NULL, 134217508590095887);
INSERT INTO inbox_messages VALUES (1799505431040000, 'a', 'shop/billing', 'accepted, blocked', 'acme', 'key of accepted, blocked', NULL, NULL, -2153015635224482207);
INSERT INTO inbox_messages VALUES (1799505431065000, 'a', 'shop/billing', 'accepted, also blocked', 'acme', 'key of accepted, also blocked', NULL, NULL, 7696502904586201881);
INSERT INTO inbox_messages VALUES (1799505432749000, 'a', 'shop/billing', 'accepted, failed again', 'acme', 'key of accepted, failed again', NULL, NULL, 1799292462745058518);
INSERT INTO inbox_messages VALUES (1799505434695000, 'a', 'shop/billing', 'accepted, replayed', 'acme', 'key of accepted, replayed', NULL, NULL, 2478047429177654677);
INSERT INTO inbox_messages VALUES (1799505434726000, 'a', 'shop/billing', 'accepted, edited', 'acme', 'key of accepted, edited', NULL, NULL, -8654020818494962328);
INSERT INTO inbox_stored VALUES (1, 'shop/billing', 'webhooks', 'accepted, handled', 'acme', 'key of accepted, handled', NULL, X'7061796C6F6164206F662061636365707465642C2068616E646C656400FF', '{"customer":"Łukasz 😀","id":"accepted, handled","key":"key of accepted, handled","tenant":"acme"}', 'text/plain', 'fill', 1700000000000000, 1700000000000000, 'processed', 1, 0, NULL, NULL, NULL, NULL, 1799505430887000, NULL, 0, NULL, NULL, NULL, -5206923876533496844, 0);
INSERT INTO inbox_stored VALUES (2, 'shop/billing (waits for its next try)', 'orders', 'plain, retrying', '', NULL, NULL, X'7061796C6F6164206F6620706C61696E2C207265747279696E6700FF', '{"customer":"Łukasz 😀","id":"plain, retrying","watermill-inbox-delivered":"{\"uuid\":\"cGxhaW4sIHJldHJ5aW5n\",\"row\":\"shop/billing plain, retrying\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799508484058302, 'accepted', 0, 1, NULL, NULL, NULL, 'no such customer', NULL, NULL, 0, NULL, NULL, NULL, -5798788932045203766, 1);
INSERT INTO inbox_stored VALUES (3, 'shop/billing (waits for its next try)', 'orders', 'binary header, retrying', 'acme', 'key of binary header, retrying', NULL, X'7061796C6F6164206F662062696E617279206865616465722C207265747279696E6700FF', '{"customer":"Łukasz 😀","id":"binary header, retrying","key":"key of binary header, retrying","signature":"a?b?c","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"YmluYXJ5IGhlYWRlciwgcmV0cnlpbmc=\",\"metadata\":[[\"Y3VzdG9tZXI=\",\"xYF1a2FzeiDwn5iA\"],[\"aWQ=\",\"YmluYXJ5IGhlYWRlciwgcmV0cnlpbmc=\"],[\"dGVuYW50\",\"YWNtZQ==\"],[\"a2V5\",\"a2V5IG9mIGJpbmFyeSBoZWFkZXIsIHJldHJ5aW5n\"],[\"c2lnbmF0dXJl\",\"YQBi/2M=\"]],\"row\":\"shop/billing binary header, retrying\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799508404279854, 'accepted', 0, 1, NULL, NULL, NULL, 'no such customer', NULL, NULL, 0, NULL, NULL, NULL, -1901572260779008859, 1);
INSERT INTO inbox_stored VALUES (4, 'shop/billing (waits for its next try)', 'orders', 'nil payload, retrying', 'acme', 'key of nil payload, retrying', NULL, X'', '{"customer":"Łukasz 😀","id":"nil payload, retrying","key":"key of nil payload, retrying","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"bmlsIHBheWxvYWQsIHJldHJ5aW5n\",\"no_payload\":true,\"row\":\"shop/billing nil payload, retrying\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799509262616130, 'accepted', 0, 1, NULL, NULL, NULL, 'no such customer', NULL, NULL, 0, NULL, NULL, NULL, 5876366196778913049, 1);
INSERT INTO inbox_stored VALUES (5, 'shop/shipping (waits for its next try)', 'parcels', 'custom id, retrying', 'acme', 'key of custom id, retrying', NULL, X'7061796C6F6164206F6620637573746F6D2069642C207265747279696E6700FF', '{"customer":"Łukasz 😀","id":"custom id, retrying","key":"key of custom id, retrying","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"dXVpZCBvZiBjdXN0b20gaWQsIHJldHJ5aW5n\",\"row\":\"shop/shipping custom id, retrying\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799509541089223, 'accepted', 0, 1, NULL, NULL, NULL, 'no such customer', NULL, NULL, 0, NULL, NULL, NULL, 6751203753752251400, 1);
INSERT INTO inbox_stored VALUES (6, 'shop/billing', 'webhooks', 'accepted, retrying', 'acme', 'key of accepted, retrying', NULL, X'7061796C6F6164206F662061636365707465642C207265747279696E6700FF', '{"customer":"Łukasz 😀","id":"accepted, retrying","key":"key of accepted, retrying","tenant":"acme"}', 'text/plain', 'fill', 1700000000000000, 1799508547048540, 'accepted', 1, 1, NULL, NULL, NULL, 'no such customer', NULL, NULL, 0, NULL, NULL, NULL, 2953285227003536006, 1);
INSERT INTO inbox_stored VALUES (7, 'shop/billing (waits for its next try)', 'orders', 'plain, blocking', '', NULL, 'plain', X'7061796C6F6164206F6620706C61696E2C20626C6F636B696E6700FF', '{"customer":"Łukasz 😀","id":"plain, blocking","order":"plain","watermill-inbox-delivered":"{\"uuid\":\"cGxhaW4sIGJsb2NraW5n\",\"row\":\"shop/billing plain, blocking\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799509723472076, 'accepted', 0, 1, NULL, NULL, NULL, 'no such customer', NULL, NULL, 0, NULL, NULL, NULL, -8720463408544231360, 1);
INSERT INTO inbox_stored VALUES (8, 'shop/billing (waits for its next try)', 'orders', 'binary header, blocking', 'acme', 'key of binary header, blocking', 'binary header', X'7061796C6F6164206F662062696E617279206865616465722C20626C6F636B696E6700FF', '{"customer":"Łukasz 😀","id":"binary header, blocking","key":"key of binary header, blocking","order":"binary header","signature":"a?b?c","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"YmluYXJ5IGhlYWRlciwgYmxvY2tpbmc=\",\"metadata\":[[\"a2V5\",\"a2V5IG9mIGJpbmFyeSBoZWFkZXIsIGJsb2NraW5n\"],[\"b3JkZXI=\",\"YmluYXJ5IGhlYWRlcg==\"],[\"c2lnbmF0dXJl\",\"YQBi/2M=\"],[\"Y3VzdG9tZXI=\",\"xYF1a2FzeiDwn5iA\"],[\"aWQ=\",\"YmluYXJ5IGhlYWRlciwgYmxvY2tpbmc=\"],[\"dGVuYW50\",\"YWNtZQ==\"]],\"row\":\"shop/billing binary header, blocking\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799509082708656, 'accepted', 0, 1, NULL, NULL, NULL, 'no such customer', NULL, NULL, 0, NULL, NULL, NULL, 4972439395077864777, 1);
INSERT INTO inbox_stored VALUES (9, 'shop/billing (waits for its next try)', 'orders', 'nil payload, blocking', 'acme', 'key of nil payload, blocking', 'nil payload', X'', '{"customer":"Łukasz 😀","id":"nil payload, blocking","key":"key of nil payload, blocking","order":"nil payload","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"bmlsIHBheWxvYWQsIGJsb2NraW5n\",\"no_payload\":true,\"row\":\"shop/billing nil payload, blocking\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799509731764867, 'accepted', 0, 1, NULL, NULL, NULL, 'no such customer', NULL, NULL, 0, NULL, NULL, NULL, -1848166016628332985, 1);
INSERT INTO inbox_stored VALUES (10, 'shop/shipping (waits for its next try)', 'parcels', 'custom id, blocking', 'acme', 'key of custom id, blocking', 'custom id', X'7061796C6F6164206F6620637573746F6D2069642C20626C6F636B696E6700FF', '{"customer":"Łukasz 😀","id":"custom id, blocking","key":"key of custom id, blocking","order":"custom id","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"dXVpZCBvZiBjdXN0b20gaWQsIGJsb2NraW5n\",\"row\":\"shop/shipping custom id, blocking\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799508661441011, 'accepted', 0, 1, NULL, NULL, NULL, 'no such customer', NULL, NULL, 0, NULL, NULL, NULL, 5801071078980738935, 1);
INSERT INTO inbox_stored VALUES (11, 'shop/billing', 'webhooks', 'accepted, blocking', 'acme', 'key of accepted, blocking', 'accepted', X'7061796C6F6164206F662061636365707465642C20626C6F636B696E6700FF', '{"customer":"Łukasz 😀","id":"accepted, blocking","key":"key of accepted, blocking","order":"accepted","tenant":"acme"}', 'text/plain', 'fill', 1700000000000000, 1799509321638721, 'accepted', 1, 1, NULL, NULL, NULL, 'no such customer', NULL, NULL, 0, NULL, NULL, NULL, 134217508590095887, 1);
INSERT INTO inbox_stored VALUES (12, 'shop/billing (waits for its next try)', 'orders', 'plain, blocked', '', NULL, 'plain', X'7061796C6F6164206F6620706C61696E2C20626C6F636B656400FF', '{"customer":"Łukasz 😀","id":"plain, blocked","order":"plain","watermill-inbox-delivered":"{\"uuid\":\"cGxhaW4sIGJsb2NrZWQ=\",\"row\":\"shop/billing plain, blocked\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true}"}', NULL, NULL, NULL, 1799505430953000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, 4125472864670104271, 0);
INSERT INTO inbox_stored VALUES (13, 'shop/billing (waits for its next try)', 'orders', 'binary header, blocked', 'acme', 'key of binary header, blocked', 'binary header', X'7061796C6F6164206F662062696E617279206865616465722C20626C6F636B656400FF', '{"customer":"Łukasz 😀","id":"binary header, blocked","key":"key of binary header, blocked","order":"binary header","signature":"a?b?c","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"YmluYXJ5IGhlYWRlciwgYmxvY2tlZA==\",\"metadata\":[[\"dGVuYW50\",\"YWNtZQ==\"],[\"a2V5\",\"a2V5IG9mIGJpbmFyeSBoZWFkZXIsIGJsb2NrZWQ=\"],[\"b3JkZXI=\",\"YmluYXJ5IGhlYWRlcg==\"],[\"c2lnbmF0dXJl\",\"YQBi/2M=\"],[\"Y3VzdG9tZXI=\",\"xYF1a2FzeiDwn5iA\"],[\"aWQ=\",\"YmluYXJ5IGhlYWRlciwgYmxvY2tlZA==\"]],\"row\":\"shop/billing binary header, blocked\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true}"}', NULL, NULL, NULL, 1799505430958000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, 2773095156717141991, 0);
INSERT INTO inbox_stored VALUES (14, 'shop/billing (waits for its next try)', 'orders', 'nil payload, blocked', 'acme', 'key of nil payload, blocked', 'nil payload', X'', '{"customer":"Łukasz 😀","id":"nil payload, blocked","key":"key of nil payload, blocked","order":"nil payload","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"bmlsIHBheWxvYWQsIGJsb2NrZWQ=\",\"no_payload\":true,\"row\":\"shop/billing nil payload, blocked\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true}"}', NULL, NULL, NULL, 1799505430962000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, -3888920796163325110, 0);
INSERT INTO inbox_stored VALUES (15, 'shop/shipping (waits for its next try)', 'parcels', 'custom id, blocked', 'acme', 'key of custom id, blocked', 'custom id', X'7061796C6F6164206F6620637573746F6D2069642C20626C6F636B656400FF', '{"customer":"Łukasz 😀","id":"custom id, blocked","key":"key of custom id, blocked","order":"custom id","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"dXVpZCBvZiBjdXN0b20gaWQsIGJsb2NrZWQ=\",\"row\":\"shop/shipping custom id, blocked\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true}"}', NULL, NULL, NULL, 1799505431034000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, 5404670366655825241, 0);
INSERT INTO inbox_stored VALUES (16, 'shop/billing', 'webhooks', 'accepted, blocked', 'acme', 'key of accepted, blocked', 'accepted', X'7061796C6F6164206F662061636365707465642C20626C6F636B656400FF', '{"customer":"Łukasz 😀","id":"accepted, blocked","key":"key of accepted, blocked","order":"accepted","tenant":"acme"}', 'text/plain', 'fill', 1700000000000000, 1700000000000000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, -2153015635224482207, 0);
INSERT INTO inbox_stored VALUES (17, 'shop/billing (waits for its next try)', 'orders', 'plain, also blocked', '', NULL, 'plain', X'7061796C6F6164206F6620706C61696E2C20616C736F20626C6F636B656400FF', '{"customer":"Łukasz 😀","id":"plain, also blocked","order":"plain","watermill-inbox-delivered":"{\"uuid\":\"cGxhaW4sIGFsc28gYmxvY2tlZA==\",\"row\":\"shop/billing plain, also blocked\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true}"}', NULL, NULL, NULL, 1799505431047000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, 3536023227719999914, 0);
INSERT INTO inbox_stored VALUES (18, 'shop/billing (waits for its next try)', 'orders', 'binary header, also blocked', 'acme', 'key of binary header, also blocked', 'binary header', X'7061796C6F6164206F662062696E617279206865616465722C20616C736F20626C6F636B656400FF', '{"customer":"Łukasz 😀","id":"binary header, also blocked","key":"key of binary header, also blocked","order":"binary header","signature":"a?b?c","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"YmluYXJ5IGhlYWRlciwgYWxzbyBibG9ja2Vk\",\"metadata\":[[\"Y3VzdG9tZXI=\",\"xYF1a2FzeiDwn5iA\"],[\"aWQ=\",\"YmluYXJ5IGhlYWRlciwgYWxzbyBibG9ja2Vk\"],[\"dGVuYW50\",\"YWNtZQ==\"],[\"a2V5\",\"a2V5IG9mIGJpbmFyeSBoZWFkZXIsIGFsc28gYmxvY2tlZA==\"],[\"b3JkZXI=\",\"YmluYXJ5IGhlYWRlcg==\"],[\"c2lnbmF0dXJl\",\"YQBi/2M=\"]],\"row\":\"shop/billing binary header, also blocked\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true}"}', NULL, NULL, NULL, 1799505431051000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, -6231903786318506895, 0);
INSERT INTO inbox_stored VALUES (19, 'shop/billing (waits for its next try)', 'orders', 'nil payload, also blocked', 'acme', 'key of nil payload, also blocked', 'nil payload', X'', '{"customer":"Łukasz 😀","id":"nil payload, also blocked","key":"key of nil payload, also blocked","order":"nil payload","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"bmlsIHBheWxvYWQsIGFsc28gYmxvY2tlZA==\",\"no_payload\":true,\"row\":\"shop/billing nil payload, also blocked\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true}"}', NULL, NULL, NULL, 1799505431060000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, -4231916122966065601, 0);
INSERT INTO inbox_stored VALUES (20, 'shop/shipping (waits for its next try)', 'parcels', 'custom id, also blocked', 'acme', 'key of custom id, also blocked', 'custom id', X'7061796C6F6164206F6620637573746F6D2069642C20616C736F20626C6F636B656400FF', '{"customer":"Łukasz 😀","id":"custom id, also blocked","key":"key of custom id, also blocked","order":"custom id","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"dXVpZCBvZiBjdXN0b20gaWQsIGFsc28gYmxvY2tlZA==\",\"row\":\"shop/shipping custom id, also blocked\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true}"}', NULL, NULL, NULL, 1799505431063000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, -5500628254911356811, 0);
INSERT INTO inbox_stored VALUES (21, 'shop/billing', 'webhooks', 'accepted, also blocked', 'acme', 'key of accepted, also blocked', 'accepted', X'7061796C6F6164206F662061636365707465642C20616C736F20626C6F636B656400FF', '{"customer":"Łukasz 😀","id":"accepted, also blocked","key":"key of accepted, also blocked","order":"accepted","tenant":"acme"}', 'text/plain', 'fill', 1700000000000000, 1700000000000000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, 7696502904586201881, 0);
INSERT INTO inbox_stored VALUES (22, 'shop/billing', 'orders', 'plain, dead', '', NULL, NULL, X'7061796C6F6164206F6620706C61696E2C206465616400FF', '{"customer":"Łukasz 😀","id":"plain, dead","watermill-inbox-delivered":"{\"uuid\":\"cGxhaW4sIGRlYWQ=\",\"row\":\"shop/billing plain, dead\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799505431082000, 'dead', 0, 1, NULL, NULL, NULL, 'no such customer', 1799505431082000, NULL, 0, NULL, NULL, NULL, 5931667957783198425, 1);
INSERT INTO inbox_stored VALUES (23, 'shop/billing', 'orders', 'binary header, dead', 'acme', 'key of binary header, dead', NULL, X'7061796C6F6164206F662062696E617279206865616465722C206465616400FF', '{"customer":"Łukasz 😀","id":"binary header, dead","key":"key of binary header, dead","signature":"a?b?c","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"YmluYXJ5IGhlYWRlciwgZGVhZA==\",\"metadata\":[[\"dGVuYW50\",\"YWNtZQ==\"],[\"a2V5\",\"a2V5IG9mIGJpbmFyeSBoZWFkZXIsIGRlYWQ=\"],[\"c2lnbmF0dXJl\",\"YQBi/2M=\"],[\"Y3VzdG9tZXI=\",\"xYF1a2FzeiDwn5iA\"],[\"aWQ=\",\"YmluYXJ5IGhlYWRlciwgZGVhZA==\"]],\"row\":\"shop/billing binary header, dead\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799505431092000, 'dead', 0, 1, NULL, NULL, NULL, 'no such customer', 1799505431092000, NULL, 0, NULL, NULL, NULL, -7638202164924411507, 1);
INSERT INTO inbox_stored VALUES (24, 'shop/billing', 'orders', 'nil payload, dead', 'acme', 'key of nil payload, dead', NULL, X'', '{"customer":"Łukasz 😀","id":"nil payload, dead","key":"key of nil payload, dead","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"bmlsIHBheWxvYWQsIGRlYWQ=\",\"no_payload\":true,\"row\":\"shop/billing nil payload, dead\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799505431161000, 'dead', 0, 1, NULL, NULL, NULL, 'no such customer', 1799505431161000, NULL, 0, NULL, NULL, NULL, -6976502676590795514, 1);
INSERT INTO inbox_stored VALUES (25, 'shop/shipping', 'parcels', 'custom id, dead', 'acme', 'key of custom id, dead', NULL, X'7061796C6F6164206F6620637573746F6D2069642C206465616400FF', '{"customer":"Łukasz 😀","id":"custom id, dead","key":"key of custom id, dead","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"dXVpZCBvZiBjdXN0b20gaWQsIGRlYWQ=\",\"row\":\"shop/shipping custom id, dead\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799505431168000, 'dead', 0, 1, NULL, NULL, NULL, 'no such customer', 1799505431168000, NULL, 0, NULL, NULL, NULL, -4609842874790547799, 1);
INSERT INTO inbox_stored VALUES (26, 'shop/billing', 'webhooks', 'accepted, dead', 'acme', 'key of accepted, dead', NULL, X'7061796C6F6164206F662061636365707465642C206465616400FF', '{"customer":"Łukasz 😀","id":"accepted, dead","key":"key of accepted, dead","tenant":"acme"}', 'text/plain', 'fill', 1700000000000000, 1700000000000000, 'dead', 1, 1, NULL, NULL, NULL, 'no such customer', 1799505431189000, NULL, 0, NULL, NULL, NULL, 5710669634303079350, 1);
INSERT INTO inbox_stored VALUES (27, 'shop/billing', 'orders', 'plain, given up', '', NULL, NULL, X'7061796C6F6164206F6620706C61696E2C20676976656E20757000FF', '{"customer":"Łukasz 😀","id":"plain, given up","watermill-inbox-delivered":"{\"uuid\":\"cGxhaW4sIGdpdmVuIHVw\",\"row\":\"shop/billing plain, given up\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799505434459000, 'dead', 0, 1, NULL, NULL, NULL, 'no such customer', 1799505434459000, NULL, 0, NULL, NULL, NULL, -4072943433415672974, 1);
INSERT INTO inbox_stored VALUES (28, 'shop/billing', 'orders', 'binary header, given up', 'acme', 'key of binary header, given up', NULL, X'7061796C6F6164206F662062696E617279206865616465722C20676976656E20757000FF', '{"customer":"Łukasz 😀","id":"binary header, given up","key":"key of binary header, given up","signature":"a?b?c","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"YmluYXJ5IGhlYWRlciwgZ2l2ZW4gdXA=\",\"metadata\":[[\"Y3VzdG9tZXI=\",\"xYF1a2FzeiDwn5iA\"],[\"aWQ=\",\"YmluYXJ5IGhlYWRlciwgZ2l2ZW4gdXA=\"],[\"dGVuYW50\",\"YWNtZQ==\"],[\"a2V5\",\"a2V5IG9mIGJpbmFyeSBoZWFkZXIsIGdpdmVuIHVw\"],[\"c2lnbmF0dXJl\",\"YQBi/2M=\"]],\"row\":\"shop/billing binary header, given up\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799505434591000, 'dead', 0, 1, NULL, NULL, NULL, 'no such customer', 1799505434591000, NULL, 0, NULL, NULL, NULL, -6202462254616622965, 1);
INSERT INTO inbox_stored VALUES (29, 'shop/billing', 'orders', 'nil payload, given up', 'acme', 'key of nil payload, given up', NULL, X'', '{"customer":"Łukasz 😀","id":"nil payload, given up","key":"key of nil payload, given up","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"bmlsIHBheWxvYWQsIGdpdmVuIHVw\",\"no_payload\":true,\"row\":\"shop/billing nil payload, given up\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799505434624000, 'dead', 0, 1, NULL, NULL, NULL, 'no such customer', 1799505434624000, NULL, 0, NULL, NULL, NULL, 7994386675577106971, 1);
INSERT INTO inbox_stored VALUES (30, 'shop/shipping', 'parcels', 'custom id, given up', 'acme', 'key of custom id, given up', NULL, X'7061796C6F6164206F6620637573746F6D2069642C20676976656E20757000FF', '{"customer":"Łukasz 😀","id":"custom id, given up","key":"key of custom id, given up","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"dXVpZCBvZiBjdXN0b20gaWQsIGdpdmVuIHVw\",\"row\":\"shop/shipping custom id, given up\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799505434648000, 'dead', 0, 1, NULL, NULL, NULL, 'no such customer', 1799505434648000, NULL, 0, NULL, NULL, NULL, -5410588474477689077, 1);
INSERT INTO inbox_stored VALUES (31, 'shop/billing', 'webhooks', 'accepted, given up', 'acme', 'key of accepted, given up', NULL, X'7061796C6F6164206F662061636365707465642C20676976656E20757000FF', '{"customer":"Łukasz 😀","id":"accepted, given up","key":"key of accepted, given up","tenant":"acme"}', 'text/plain', 'fill', 1700000000000000, 1799505434685000, 'dead', 1, 1, NULL, NULL, NULL, 'no such customer', 1799505434685000, NULL, 0, NULL, NULL, NULL, -7726422955499947235, 1);
INSERT INTO inbox_stored VALUES (47, 'shop/billing (waits for its next try)', 'orders', 'plain, failed again', '', NULL, NULL, X'7061796C6F6164206F6620706C61696E2C206661696C656420616761696E00FF', '{"customer":"Łukasz 😀","id":"plain, failed again","watermill-inbox-delivered":"{\"uuid\":\"cGxhaW4sIGZhaWxlZCBhZ2Fpbg==\",\"row\":\"shop/billing plain, failed again\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799509748400103, 'accepted', 1, 1, NULL, NULL, NULL, 'no such customer', NULL, NULL, 0, NULL, NULL, NULL, -1474165531574899022, 1);
INSERT INTO inbox_stored VALUES (48, 'shop/billing (waits for its next try)', 'orders', 'binary header, failed again', 'acme', 'key of binary header, failed again', NULL, X'7061796C6F6164206F662062696E617279206865616465722C206661696C656420616761696E00FF', '{"customer":"Łukasz 😀","id":"binary header, failed again","key":"key of binary header, failed again","signature":"a?b?c","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"YmluYXJ5IGhlYWRlciwgZmFpbGVkIGFnYWlu\",\"metadata\":[[\"dGVuYW50\",\"YWNtZQ==\"],[\"a2V5\",\"a2V5IG9mIGJpbmFyeSBoZWFkZXIsIGZhaWxlZCBhZ2Fpbg==\"],[\"c2lnbmF0dXJl\",\"YQBi/2M=\"],[\"Y3VzdG9tZXI=\",\"xYF1a2FzeiDwn5iA\"],[\"aWQ=\",\"YmluYXJ5IGhlYWRlciwgZmFpbGVkIGFnYWlu\"]],\"row\":\"shop/billing binary header, failed again\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799508946636867, 'accepted', 1, 1, NULL, NULL, NULL, 'no such customer', NULL, NULL, 0, NULL, NULL, NULL, -7221863557122717234, 1);
INSERT INTO inbox_stored VALUES (49, 'shop/billing (waits for its next try)', 'orders', 'nil payload, failed again', 'acme', 'key of nil payload, failed again', NULL, X'', '{"customer":"Łukasz 😀","id":"nil payload, failed again","key":"key of nil payload, failed again","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"bmlsIHBheWxvYWQsIGZhaWxlZCBhZ2Fpbg==\",\"no_payload\":true,\"row\":\"shop/billing nil payload, failed again\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799508333952682, 'accepted', 1, 1, NULL, NULL, NULL, 'no such customer', NULL, NULL, 0, NULL, NULL, NULL, -304584617562713590, 1);
INSERT INTO inbox_stored VALUES (50, 'shop/shipping (waits for its next try)', 'parcels', 'custom id, failed again', 'acme', 'key of custom id, failed again', NULL, X'7061796C6F6164206F6620637573746F6D2069642C206661696C656420616761696E00FF', '{"customer":"Łukasz 😀","id":"custom id, failed again","key":"key of custom id, failed again","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"dXVpZCBvZiBjdXN0b20gaWQsIGZhaWxlZCBhZ2Fpbg==\",\"row\":\"shop/shipping custom id, failed again\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799508814257116, 'accepted', 1, 1, NULL, NULL, NULL, 'no such customer', NULL, NULL, 0, NULL, NULL, NULL, 1750720302536090226, 1);
INSERT INTO inbox_stored VALUES (51, 'shop/billing', 'webhooks', 'accepted, failed again', 'acme', 'key of accepted, failed again', NULL, X'7061796C6F6164206F662061636365707465642C206661696C656420616761696E00FF', '{"customer":"Łukasz 😀","id":"accepted, failed again","key":"key of accepted, failed again","tenant":"acme"}', 'text/plain', 'fill', 1700000000000000, 1799509093964963, 'accepted', 1, 1, NULL, NULL, NULL, 'no such customer', NULL, NULL, 0, NULL, NULL, NULL, 1799292462745058518, 1);
INSERT INTO inbox_stored VALUES (52, 'shop/billing (waits for its next try)', 'orders', 'plain, replayed', '', NULL, NULL, X'7061796C6F6164206F6620706C61696E2C207265706C6179656400FF', '{"customer":"Łukasz 😀","id":"plain, replayed","watermill-inbox-delivered":"{\"uuid\":\"cGxhaW4sIHJlcGxheWVk\",\"row\":\"shop/billing plain, replayed\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799505434494000, 'accepted', 0, 0, NULL, NULL, NULL, 'no such customer', NULL, NULL, 0, NULL, NULL, NULL, 137620538864486119, 1);
INSERT INTO inbox_stored VALUES (53, 'shop/billing (as it was 1)', 'orders', 'plain, edited', '', NULL, NULL, X'7061796C6F6164206F6620706C61696E2C2065646974656400FF', '{"customer":"Łukasz 😀","id":"plain, edited","watermill-inbox-delivered":"{\"uuid\":\"cGxhaW4sIGVkaXRlZA==\",\"row\":\"shop/billing plain, edited\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799505434541000, 'processed', 0, 1, NULL, NULL, NULL, 'operator
no such customer', 1802097434541000, NULL, 0, NULL, NULL, NULL, NULL, 0);
INSERT INTO inbox_stored VALUES (54, 'shop/billing (waits for its next try)', 'orders', 'plain, edited', '', NULL, NULL, X'65646974656400FE', '{"customer":"Łukasz 😀","id":"plain, edited","watermill-inbox-delivered":"{\"uuid\":\"cGxhaW4sIGVkaXRlZA==\",\"row\":\"shop/billing plain, edited\",\"broker\":true,\"undecorated\":true,\"operator_edited\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799505434560000, 'accepted', 0, 0, NULL, NULL, NULL, 'no such customer', NULL, NULL, 0, NULL, NULL, NULL, 1095104850797985395, 1);
INSERT INTO inbox_stored VALUES (55, 'shop/billing (waits for its next try)', 'orders', 'binary header, replayed', 'acme', 'key of binary header, replayed', NULL, X'7061796C6F6164206F662062696E617279206865616465722C207265706C6179656400FF', '{"customer":"Łukasz 😀","id":"binary header, replayed","key":"key of binary header, replayed","signature":"a?b?c","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"YmluYXJ5IGhlYWRlciwgcmVwbGF5ZWQ=\",\"metadata\":[[\"Y3VzdG9tZXI=\",\"xYF1a2FzeiDwn5iA\"],[\"aWQ=\",\"YmluYXJ5IGhlYWRlciwgcmVwbGF5ZWQ=\"],[\"dGVuYW50\",\"YWNtZQ==\"],[\"a2V5\",\"a2V5IG9mIGJpbmFyeSBoZWFkZXIsIHJlcGxheWVk\"],[\"c2lnbmF0dXJl\",\"YQBi/2M=\"]],\"row\":\"shop/billing binary header, replayed\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799505434600000, 'accepted', 0, 0, NULL, NULL, NULL, 'no such customer', NULL, NULL, 0, NULL, NULL, NULL, -2372590636588483566, 1);
INSERT INTO inbox_stored VALUES (56, 'shop/billing (as it was 1)', 'orders', 'binary header, edited', 'acme', 'key of binary header, edited', NULL, X'7061796C6F6164206F662062696E617279206865616465722C2065646974656400FF', '{"customer":"Łukasz 😀","id":"binary header, edited","key":"key of binary header, edited","signature":"a?b?c","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"YmluYXJ5IGhlYWRlciwgZWRpdGVk\",\"metadata\":[[\"Y3VzdG9tZXI=\",\"xYF1a2FzeiDwn5iA\"],[\"aWQ=\",\"YmluYXJ5IGhlYWRlciwgZWRpdGVk\"],[\"dGVuYW50\",\"YWNtZQ==\"],[\"a2V5\",\"a2V5IG9mIGJpbmFyeSBoZWFkZXIsIGVkaXRlZA==\"],[\"c2lnbmF0dXJl\",\"YQBi/2M=\"]],\"row\":\"shop/billing binary header, edited\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799505434601000, 'processed', 0, 1, NULL, NULL, NULL, 'operator
no such customer', 1802097434601000, NULL, 0, NULL, NULL, NULL, NULL, 0);
INSERT INTO inbox_stored VALUES (57, 'shop/billing (waits for its next try)', 'orders', 'binary header, edited', 'acme', 'key of binary header, edited', NULL, X'65646974656400FE', '{"customer":"Łukasz 😀","id":"binary header, edited","key":"key of binary header, edited","signature":"a?b?c","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"YmluYXJ5IGhlYWRlciwgZWRpdGVk\",\"metadata\":[[\"Y3VzdG9tZXI=\",\"xYF1a2FzeiDwn5iA\"],[\"aWQ=\",\"YmluYXJ5IGhlYWRlciwgZWRpdGVk\"],[\"dGVuYW50\",\"YWNtZQ==\"],[\"a2V5\",\"a2V5IG9mIGJpbmFyeSBoZWFkZXIsIGVkaXRlZA==\"],[\"c2lnbmF0dXJl\",\"YQBi/2M=\"]],\"row\":\"shop/billing binary header, edited\",\"broker\":true,\"undecorated\":true,\"operator_edited\":true,\"recompute_key\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799505434602000, 'accepted', 0, 0, NULL, NULL, NULL, 'no such customer', NULL, NULL, 0, NULL, NULL, NULL, -6072019153263495787, 1);
INSERT INTO inbox_stored VALUES (58, 'shop/billing (waits for its next try)', 'orders', 'nil payload, replayed', 'acme', 'key of nil payload, replayed', NULL, X'', '{"customer":"Łukasz 😀","id":"nil payload, replayed","key":"key of nil payload, replayed","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"bmlsIHBheWxvYWQsIHJlcGxheWVk\",\"no_payload\":true,\"row\":\"shop/billing nil payload, replayed\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799505434632000, 'accepted', 0, 0, NULL, NULL, NULL, 'no such customer', NULL, NULL, 0, NULL, NULL, NULL, 7055953920442160282, 1);
INSERT INTO inbox_stored VALUES (59, 'shop/billing (as it was 1)', 'orders', 'nil payload, edited', 'acme', 'key of nil payload, edited', NULL, X'', '{"customer":"Łukasz 😀","id":"nil payload, edited","key":"key of nil payload, edited","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"bmlsIHBheWxvYWQsIGVkaXRlZA==\",\"no_payload\":true,\"row\":\"shop/billing nil payload, edited\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799505434633000, 'processed', 0, 1, NULL, NULL, NULL, 'operator
no such customer', 1802097434633000, NULL, 0, NULL, NULL, NULL, NULL, 0);
INSERT INTO inbox_stored VALUES (60, 'shop/billing (waits for its next try)', 'orders', 'nil payload, edited', 'acme', 'key of nil payload, edited', NULL, X'65646974656400FE', '{"customer":"Łukasz 😀","id":"nil payload, edited","key":"key of nil payload, edited","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"bmlsIHBheWxvYWQsIGVkaXRlZA==\",\"row\":\"shop/billing nil payload, edited\",\"broker\":true,\"undecorated\":true,\"operator_edited\":true,\"recompute_key\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799505434634000, 'accepted', 0, 0, NULL, NULL, NULL, 'no such customer', NULL, NULL, 0, NULL, NULL, NULL, 9026787804484223361, 1);
INSERT INTO inbox_stored VALUES (61, 'shop/shipping (waits for its next try)', 'parcels', 'custom id, replayed', 'acme', 'key of custom id, replayed', NULL, X'7061796C6F6164206F6620637573746F6D2069642C207265706C6179656400FF', '{"customer":"Łukasz 😀","id":"custom id, replayed","key":"key of custom id, replayed","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"dXVpZCBvZiBjdXN0b20gaWQsIHJlcGxheWVk\",\"row\":\"shop/shipping custom id, replayed\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799505434654000, 'accepted', 0, 0, NULL, NULL, NULL, 'no such customer', NULL, NULL, 0, NULL, NULL, NULL, -979541366747251247, 1);
INSERT INTO inbox_stored VALUES (62, 'shop/shipping (as it was 1)', 'parcels', 'custom id, edited', 'acme', 'key of custom id, edited', NULL, X'7061796C6F6164206F6620637573746F6D2069642C2065646974656400FF', '{"customer":"Łukasz 😀","id":"custom id, edited","key":"key of custom id, edited","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"dXVpZCBvZiBjdXN0b20gaWQsIGVkaXRlZA==\",\"row\":\"shop/shipping custom id, edited\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799505434662000, 'processed', 0, 1, NULL, NULL, NULL, 'operator
no such customer', 1802097434662000, NULL, 0, NULL, NULL, NULL, NULL, 0);
INSERT INTO inbox_stored VALUES (63, 'shop/shipping (waits for its next try)', 'parcels', 'custom id, edited', 'acme', 'key of custom id, edited', NULL, X'65646974656400FE', '{"customer":"Łukasz 😀","id":"custom id, edited","key":"key of custom id, edited","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"dXVpZCBvZiBjdXN0b20gaWQsIGVkaXRlZA==\",\"row\":\"shop/shipping custom id, edited\",\"broker\":true,\"undecorated\":true,\"operator_edited\":true,\"recompute_key\":true,\"probed\":true}"}', NULL, NULL, NULL, 1799505434674000, 'accepted', 0, 0, NULL, NULL, NULL, 'no such customer', NULL, NULL, 0, NULL, NULL, NULL, -5084478268185550896, 1);
INSERT INTO inbox_stored VALUES (64, 'shop/billing', 'webhooks', 'accepted, replayed', 'acme', 'key of accepted, replayed', NULL, X'7061796C6F6164206F662061636365707465642C207265706C6179656400FF', '{"customer":"Łukasz 😀","id":"accepted, replayed","key":"key of accepted, replayed","tenant":"acme"}', 'text/plain', 'fill', 1700000000000000, 1799505434699000, 'accepted', 0, 0, NULL, NULL, NULL, 'no such customer', NULL, NULL, 0, NULL, NULL, NULL, 2478047429177654677, 1);
INSERT INTO inbox_stored VALUES (65, 'shop/billing (as it was 1)', 'webhooks', 'accepted, edited', 'acme', 'key of accepted, edited', NULL, X'7061796C6F6164206F662061636365707465642C2065646974656400FF', '{"customer":"Łukasz 😀","id":"accepted, edited","key":"key of accepted, edited","tenant":"acme"}', 'text/plain', 'fill', 1700000000000000, 1799505434725000, 'processed', 0, 1, NULL, NULL, NULL, 'operator
no such customer', 1802097434725000, NULL, 0, NULL, NULL, NULL, NULL, 0);
INSERT INTO inbox_stored VALUES (66, 'shop/billing', 'webhooks', 'accepted, edited', 'acme', 'key of accepted, edited', NULL, X'65646974656400FE', '{"customer":"Łukasz 😀","id":"accepted, edited","key":"key of accepted, edited","tenant":"acme"}', 'text/plain', 'fill', 1700000000000000, 1799505434726000, 'accepted', 0, 0, NULL, NULL, NULL, 'no such customer', NULL, NULL, 0, NULL, NULL, NULL, -8654020818494962328, 1);
INSERT INTO inbox_failures VALUES ('shop/billing', 'plain, retrying', 'orders', 1, 'no such customer', 1799505430894000, 1799505430894000, 1, 0);
INSERT INTO inbox_failures VALUES ('shop/billing', 'binary header, retrying', 'orders', 1, 'no such customer', 1799505430901000, 1799505430901000, 1, 0);
INSERT INTO inbox_failures VALUES ('shop/billing', 'nil payload, retrying', 'orders', 1, 'no such customer', 1799505430906000, 1799505430906000, 1, 0);
INSERT INTO inbox_failures VALUES ('shop/shipping', 'custom id, retrying', 'parcels', 1, 'no such customer', 1799505430910000, 1799505430910000, 1, 0);
INSERT INTO inbox_failures VALUES ('shop/billing', 'plain, blocking', 'orders', 1, 'no such customer', 1799505430926000, 1799505430926000, 1, 0);
INSERT INTO inbox_failures VALUES ('shop/billing', 'binary header, blocking', 'orders', 1, 'no such customer', 1799505430934000, 1799505430934000, 1, 0);
INSERT INTO inbox_failures VALUES ('shop/billing', 'accepted, retrying', 'orders', 1, 'no such customer', 1799505430940000, 1799505430940000, 1, 0);
INSERT INTO inbox_failures VALUES ('shop/billing', 'nil payload, blocking', 'orders', 1, 'no such customer', 1799505430944000, 1799505430944000, 1, 0);
INSERT INTO inbox_failures VALUES ('shop/shipping', 'custom id, blocking', 'parcels', 1, 'no such customer', 1799505430948000, 1799505430948000, 1, 0);
INSERT INTO inbox_failures VALUES ('shop/billing', 'accepted, blocking', 'orders', 1, 'no such customer', 1799505430996000, 1799505430996000, 1, 0);
INSERT INTO inbox_failures VALUES ('shop/billing', 'plain, failed again', 'orders', 1, 'no such customer', 1799505432718000, 1799505432718000, 1, 0);
INSERT INTO inbox_failures VALUES ('shop/shipping', 'custom id, failed again', 'parcels', 1, 'no such customer', 1799505433042000, 1799505433042000, 1, 0);
INSERT INTO inbox_failures VALUES ('shop/billing', 'accepted, failed again', 'orders', 1, 'no such customer', 1799505433069000, 1799505433069000, 1, 0);
INSERT INTO inbox_failures VALUES ('shop/billing', 'nil payload, failed again', 'orders', 1, 'no such customer', 1799505433107000, 1799505433107000, 1, 0);
INSERT INTO inbox_failures VALUES ('shop/billing', 'binary header, failed again', 'orders', 1, 'no such customer', 1799505434370000, 1799505434370000, 1, 0);
INSERT INTO inbox_schema VALUES (2);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'billing', 1, 1799505420000000, 1, 0, 0, 1799505430788991);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'billing', 60, 1799503200000000, 1, 0, 0, 1799505430788991);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'shop/billing', 1, 1799505420000000, 4, 32, 16, 1799505434440999);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'shop/shipping', 1, 1799505420000000, 1, 8, 4, 1799505434440996);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'shop/billing', 60, 1799503200000000, 4, 32, 16, 1799505434440999);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'shop/shipping', 60, 1799503200000000, 1, 8, 4, 1799505434440996);
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'plain, retrying', 1799505430897000, 1, '', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'binary header, retrying', 1799505430903000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'nil payload, retrying', 1799505430908000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/shipping', 'custom id, retrying', 1799505430913000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'plain, blocking', 1799505430931000, 1, '', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'binary header, blocking', 1799505430938000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'accepted, retrying', 1799505430941000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'nil payload, blocking', 1799505430945000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/shipping', 'custom id, blocking', 1799505430950000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'accepted, blocking', 1799505430997000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'plain, dead', 1799505431073000, 1, '', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'binary header, dead', 1799505431086000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'nil payload, dead', 1799505431155000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/shipping', 'custom id, dead', 1799505431165000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'plain, given up', 1799505431171000, 1, '', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'binary header, given up', 1799505431180000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'nil payload, given up', 1799505431184000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'accepted, dead', 1799505431186000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/shipping', 'custom id, given up', 1799505431193000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'plain, replayed', 1799505431197000, 1, '', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'binary header, replayed', 1799505431229000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'accepted, given up', 1799505431241000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'nil payload, replayed', 1799505431285000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/shipping', 'custom id, replayed', 1799505431303000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'plain, edited', 1799505431490000, 1, '', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'accepted, replayed', 1799505431649000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'binary header, edited', 1799505431666000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'nil payload, edited', 1799505431690000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/shipping', 'custom id, edited', 1799505431715000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'accepted, edited', 1799505431907000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'plain, failed again', 1799505431929000, 1, '', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'binary header, failed again', 1799505432027000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'nil payload, failed again', 1799505432061000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/shipping', 'custom id, failed again', 1799505432067000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'accepted, failed again', 1799505432305000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'plain, failed again', 1799505432727000, 1, '', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/shipping', 'custom id, failed again', 1799505433053000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'accepted, failed again', 1799505433070000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'nil payload, failed again', 1799505433116000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'binary header, failed again', 1799505434376000, 1, 'acme', 'no such customer');
INSERT INTO inbox_schema_consumers VALUES ('billing', 'orders', 'command-line-arguments', '', 0, 3024000000000, 1799505430587000);
INSERT INTO inbox_schema_consumers VALUES ('shipping', 'parcels', 'command-line-arguments', '', 0, 3024000000000, 1799505430587000);
INSERT INTO inbox_schema_consumers VALUES ('shop/billing', 'orders', 'command-line-arguments', '', 1, 3024000000000, 1799505430804000);
INSERT INTO inbox_schema_consumers VALUES ('shop/shipping', 'parcels', 'command-line-arguments', '', 1, 3024000000000, 1799505430804000);
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence VALUES ('inbox_schema_history', 14);
INSERT INTO sqlite_sequence VALUES ('inbox_stored', 65);
