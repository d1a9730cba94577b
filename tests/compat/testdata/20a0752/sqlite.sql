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
    lease_until     INTEGER,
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
    receipt         TEXT,
    lease_until     INTEGER,
    last_error      TEXT,
    finished_at     INTEGER,
    CONSTRAINT "inbox_stored_state_check" CHECK (state IN ('accepted', 'leased', 'processed', 'dead')),
    CONSTRAINT "inbox_stored_lease_check" CHECK (
        (state = 'leased') = (receipt IS NOT NULL)
        AND (state = 'leased') = (lease_until IS NOT NULL)
        AND (state = 'leased') = (lease_owner IS NOT NULL)),
    CONSTRAINT "inbox_stored_finished_check" CHECK ((state IN ('processed', 'dead')) = (finished_at IS NOT NULL)),
    CONSTRAINT "inbox_stored_dead_check" CHECK (state <> 'dead' OR last_error IS NOT NULL)
);
CREATE TABLE "inbox_failures" (
    consumer        TEXT    NOT NULL,
    message_id      TEXT    NOT NULL,
    topic           TEXT    NOT NULL,
    attempts        INTEGER NOT NULL CONSTRAINT "inbox_failures_attempts_check" CHECK (attempts > 0),
    last_error      TEXT    NOT NULL,
    first_failed_at INTEGER NOT NULL DEFAULT (CAST(unixepoch('subsec') * 1000000 AS INTEGER)),
    last_failed_at  INTEGER NOT NULL DEFAULT (CAST(unixepoch('subsec') * 1000000 AS INTEGER)),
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
    receipt         TEXT,
    lease_until     INTEGER,
    last_error      TEXT,
    finished_at     INTEGER,
    CONSTRAINT "outbox_messages_state_check" CHECK (state IN ('pending', 'leased', 'forwarded', 'dead')),
    CONSTRAINT "outbox_messages_lease_check" CHECK (
        (state = 'leased') = (receipt IS NOT NULL)
        AND (state = 'leased') = (lease_until IS NOT NULL)
        AND (state = 'leased') = (lease_owner IS NOT NULL)),
    CONSTRAINT "outbox_messages_finished_check" CHECK ((state IN ('forwarded', 'dead')) = (finished_at IS NOT NULL)),
    CONSTRAINT "outbox_messages_dead_check" CHECK (state <> 'dead' OR last_error IS NOT NULL)
);
CREATE TABLE "inbox_schema" (version INTEGER NOT NULL);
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
CREATE INDEX "inbox_stored_finished" ON "inbox_stored" (state, finished_at, seq)
    WHERE state IN ('processed', 'dead');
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
CREATE INDEX "outbox_messages_finished" ON "outbox_messages" (state, finished_at, seq)
    WHERE state IN ('forwarded', 'dead');
INSERT INTO inbox_schema_history VALUES (1, 0, 1, '2026-12-25 02:23:56');
INSERT INTO inbox_schema_history VALUES (2, 1, 1, '2026-12-25 02:23:56');
INSERT INTO inbox_messages VALUES (1798165436246000, 'p', 'billing', 'plain, handled before rename', '', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1798165436259000, 'a', 'shop/billing', '(since then the consumer has this name)', '', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1798165436267000, 'a', 'shop/shipping', '(since then the consumer has this name)', '', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1798165436289000, 'p', 'shop/billing', 'plain, handled', '', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1798165436295000, 'p', 'shop/billing', 'binary header, handled', 'acme', 'key of binary header, handled', NULL, NULL);
INSERT INTO inbox_messages VALUES (1798165436306000, 'p', 'shop/billing', 'nil payload, handled', 'acme', 'key of nil payload, handled', NULL, NULL);
INSERT INTO inbox_messages VALUES (1798165436316000, 'p', 'shop/shipping', 'custom id, handled', 'acme', 'key of custom id, handled', NULL, NULL);
INSERT INTO inbox_messages VALUES (1798165436836000, 'p', 'shop/billing', 'accepted, handled', 'acme', 'key of accepted, handled', NULL, NULL);
INSERT INTO inbox_messages VALUES (1798165436396000, 'a', 'shop/billing', 'accepted, blocking', 'acme', 'key of accepted, blocking', NULL, NULL);
INSERT INTO inbox_messages VALUES (1798165436428000, 'a', 'shop/billing', 'accepted, blocked', 'acme', 'key of accepted, blocked', NULL, NULL);
INSERT INTO inbox_messages VALUES (1798165436468000, 'a', 'shop/billing', 'accepted, also blocked', 'acme', 'key of accepted, also blocked', NULL, NULL);
INSERT INTO inbox_messages VALUES (1798165437230000, 'a', 'shop/billing', 'plain, replayed', '', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1798165437233000, 'a', 'shop/billing', 'plain, edited', '', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1798165437240000, 'a', 'shop/billing', 'binary header, replayed', 'acme', 'key of binary header, replayed', NULL, NULL);
INSERT INTO inbox_messages VALUES (1798165437243000, 'a', 'shop/billing', 'binary header, edited', 'acme', 'key of binary header, edited', NULL, NULL);
INSERT INTO inbox_messages VALUES (1798165437247000, 'a', 'shop/billing', 'nil payload, replayed', 'acme', 'key of nil payload, replayed', NULL, NULL);
INSERT INTO inbox_messages VALUES (1798165437250000, 'a', 'shop/billing', 'nil payload, edited', 'acme', 'key of nil payload, edited', NULL, NULL);
INSERT INTO inbox_messages VALUES (1798165437266000, 'a', 'shop/shipping', 'custom id, replayed', 'acme', 'key of custom id, replayed', NULL, NULL);
INSERT INTO inbox_messages VALUES (1798165437272000, 'a', 'shop/shipping', 'custom id, edited', 'acme', 'key of custom id, edited', NULL, NULL);
INSERT INTO inbox_messages VALUES (1798165437277000, 'a', 'shop/billing', 'accepted, replayed', 'acme', 'key of accepted, replayed', NULL, NULL);
INSERT INTO inbox_messages VALUES (1798165437280000, 'a', 'shop/billing', 'accepted, edited', 'acme', 'key of accepted, edited', NULL, NULL);
INSERT INTO inbox_stored VALUES (1, 'shop/billing', 'webhooks', 'accepted, handled', 'acme', 'key of accepted, handled', NULL, X'7061796C6F6164206F662061636365707465642C2068616E646C656400FF', '{"customer":"Łukasz 😀","id":"accepted, handled","key":"key of accepted, handled","tenant":"acme"}', 'text/plain', 'fill', 1700000000000000, 1700000000000000, 'processed', 1, 0, NULL, NULL, NULL, NULL, 1798165436836000);
INSERT INTO inbox_stored VALUES (2, 'shop/billing (waits for its next try)', 'orders', 'plain, retrying', '', NULL, NULL, X'7061796C6F6164206F6620706C61696E2C207265747279696E6700FF', '{"customer":"Łukasz 😀","id":"plain, retrying"}', NULL, NULL, NULL, 1798168338167998, 'accepted', 0, 1, NULL, NULL, NULL, 'no such customer', NULL);
INSERT INTO inbox_stored VALUES (3, 'shop/billing (waits for its next try)', 'orders', 'binary header, retrying', 'acme', 'key of binary header, retrying', NULL, X'7061796C6F6164206F662062696E617279206865616465722C207265747279696E6700FF', '{"customer":"Łukasz 😀","id":"binary header, retrying","key":"key of binary header, retrying","signature":"a?b?c","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"YmluYXJ5IGhlYWRlciwgcmV0cnlpbmc=\",\"metadata\":[[\"aWQ=\",\"YmluYXJ5IGhlYWRlciwgcmV0cnlpbmc=\"],[\"dGVuYW50\",\"YWNtZQ==\"],[\"a2V5\",\"a2V5IG9mIGJpbmFyeSBoZWFkZXIsIHJldHJ5aW5n\"],[\"c2lnbmF0dXJl\",\"YQBi/2M=\"],[\"Y3VzdG9tZXI=\",\"xYF1a2FzeiDwn5iA\"]]}"}', NULL, NULL, NULL, 1798169508632100, 'accepted', 0, 1, NULL, NULL, NULL, 'no such customer', NULL);
INSERT INTO inbox_stored VALUES (4, 'shop/billing (waits for its next try)', 'orders', 'nil payload, retrying', 'acme', 'key of nil payload, retrying', NULL, X'', '{"customer":"Łukasz 😀","id":"nil payload, retrying","key":"key of nil payload, retrying","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"bmlsIHBheWxvYWQsIHJldHJ5aW5n\",\"no_payload\":true}"}', NULL, NULL, NULL, 1798169250621174, 'accepted', 0, 1, NULL, NULL, NULL, 'no such customer', NULL);
INSERT INTO inbox_stored VALUES (5, 'shop/shipping (waits for its next try)', 'parcels', 'custom id, retrying', 'acme', 'key of custom id, retrying', NULL, X'7061796C6F6164206F6620637573746F6D2069642C207265747279696E6700FF', '{"customer":"Łukasz 😀","id":"custom id, retrying","key":"key of custom id, retrying","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"dXVpZCBvZiBjdXN0b20gaWQsIHJldHJ5aW5n\"}"}', NULL, NULL, NULL, 1798168867224610, 'accepted', 0, 1, NULL, NULL, NULL, 'no such customer', NULL);
INSERT INTO inbox_stored VALUES (7, 'shop/billing (waits for its next try)', 'orders', 'plain, blocking', '', NULL, 'plain', X'7061796C6F6164206F6620706C61696E2C20626C6F636B696E6700FF', '{"customer":"Łukasz 😀","id":"plain, blocking","order":"plain"}', NULL, NULL, NULL, 1798169403499821, 'accepted', 0, 1, NULL, NULL, NULL, 'no such customer', NULL);
INSERT INTO inbox_stored VALUES (8, 'shop/billing (waits for its next try)', 'orders', 'binary header, blocking', 'acme', 'key of binary header, blocking', 'binary header', X'7061796C6F6164206F662062696E617279206865616465722C20626C6F636B696E6700FF', '{"customer":"Łukasz 😀","id":"binary header, blocking","key":"key of binary header, blocking","order":"binary header","signature":"a?b?c","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"YmluYXJ5IGhlYWRlciwgYmxvY2tpbmc=\",\"metadata\":[[\"Y3VzdG9tZXI=\",\"xYF1a2FzeiDwn5iA\"],[\"aWQ=\",\"YmluYXJ5IGhlYWRlciwgYmxvY2tpbmc=\"],[\"dGVuYW50\",\"YWNtZQ==\"],[\"a2V5\",\"a2V5IG9mIGJpbmFyeSBoZWFkZXIsIGJsb2NraW5n\"],[\"b3JkZXI=\",\"YmluYXJ5IGhlYWRlcg==\"],[\"c2lnbmF0dXJl\",\"YQBi/2M=\"]]}"}', NULL, NULL, NULL, 1798168577007925, 'accepted', 0, 1, NULL, NULL, NULL, 'no such customer', NULL);
INSERT INTO inbox_stored VALUES (9, 'shop/billing (waits for its next try)', 'orders', 'nil payload, blocking', 'acme', 'key of nil payload, blocking', 'nil payload', X'', '{"customer":"Łukasz 😀","id":"nil payload, blocking","key":"key of nil payload, blocking","order":"nil payload","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"bmlsIHBheWxvYWQsIGJsb2NraW5n\",\"no_payload\":true}"}', NULL, NULL, NULL, 1798168597276500, 'accepted', 0, 1, NULL, NULL, NULL, 'no such customer', NULL);
INSERT INTO inbox_stored VALUES (10, 'shop/shipping (waits for its next try)', 'parcels', 'custom id, blocking', 'acme', 'key of custom id, blocking', 'custom id', X'7061796C6F6164206F6620637573746F6D2069642C20626C6F636B696E6700FF', '{"customer":"Łukasz 😀","id":"custom id, blocking","key":"key of custom id, blocking","order":"custom id","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"dXVpZCBvZiBjdXN0b20gaWQsIGJsb2NraW5n\"}"}', NULL, NULL, NULL, 1798169278378645, 'accepted', 0, 1, NULL, NULL, NULL, 'no such customer', NULL);
INSERT INTO inbox_stored VALUES (11, 'shop/billing', 'webhooks', 'accepted, blocking', 'acme', 'key of accepted, blocking', 'accepted', X'7061796C6F6164206F662061636365707465642C20626C6F636B696E6700FF', '{"customer":"Łukasz 😀","id":"accepted, blocking","key":"key of accepted, blocking","order":"accepted","tenant":"acme"}', 'text/plain', 'fill', 1700000000000000, 1798168617816708, 'accepted', 1, 1, NULL, NULL, NULL, 'no such customer', NULL);
INSERT INTO inbox_stored VALUES (12, 'shop/billing (waits for its next try)', 'orders', 'plain, blocked', '', NULL, 'plain', X'7061796C6F6164206F6620706C61696E2C20626C6F636B656400FF', '{"customer":"Łukasz 😀","id":"plain, blocked","order":"plain"}', NULL, NULL, NULL, 1798165436404000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL);
INSERT INTO inbox_stored VALUES (13, 'shop/billing (waits for its next try)', 'orders', 'binary header, blocked', 'acme', 'key of binary header, blocked', 'binary header', X'7061796C6F6164206F662062696E617279206865616465722C20626C6F636B656400FF', '{"customer":"Łukasz 😀","id":"binary header, blocked","key":"key of binary header, blocked","order":"binary header","signature":"a?b?c","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"YmluYXJ5IGhlYWRlciwgYmxvY2tlZA==\",\"metadata\":[[\"Y3VzdG9tZXI=\",\"xYF1a2FzeiDwn5iA\"],[\"aWQ=\",\"YmluYXJ5IGhlYWRlciwgYmxvY2tlZA==\"],[\"dGVuYW50\",\"YWNtZQ==\"],[\"a2V5\",\"a2V5IG9mIGJpbmFyeSBoZWFkZXIsIGJsb2NrZWQ=\"],[\"b3JkZXI=\",\"YmluYXJ5IGhlYWRlcg==\"],[\"c2lnbmF0dXJl\",\"YQBi/2M=\"]]}"}', NULL, NULL, NULL, 1798165436410000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL);
INSERT INTO inbox_stored VALUES (14, 'shop/billing (waits for its next try)', 'orders', 'nil payload, blocked', 'acme', 'key of nil payload, blocked', 'nil payload', X'', '{"customer":"Łukasz 😀","id":"nil payload, blocked","key":"key of nil payload, blocked","order":"nil payload","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"bmlsIHBheWxvYWQsIGJsb2NrZWQ=\",\"no_payload\":true}"}', NULL, NULL, NULL, 1798165436414000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL);
INSERT INTO inbox_stored VALUES (15, 'shop/shipping (waits for its next try)', 'parcels', 'custom id, blocked', 'acme', 'key of custom id, blocked', 'custom id', X'7061796C6F6164206F6620637573746F6D2069642C20626C6F636B656400FF', '{"customer":"Łukasz 😀","id":"custom id, blocked","key":"key of custom id, blocked","order":"custom id","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"dXVpZCBvZiBjdXN0b20gaWQsIGJsb2NrZWQ=\"}"}', NULL, NULL, NULL, 1798165436419000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL);
INSERT INTO inbox_stored VALUES (16, 'shop/billing', 'webhooks', 'accepted, blocked', 'acme', 'key of accepted, blocked', 'accepted', X'7061796C6F6164206F662061636365707465642C20626C6F636B656400FF', '{"customer":"Łukasz 😀","id":"accepted, blocked","key":"key of accepted, blocked","order":"accepted","tenant":"acme"}', 'text/plain', 'fill', 1700000000000000, 1700000000000000, 'accepted', 1, 0, NULL, NULL, NULL, NULL, NULL);
INSERT INTO inbox_stored VALUES (17, 'shop/billing (waits for its next try)', 'orders', 'plain, also blocked', '', NULL, 'plain', X'7061796C6F6164206F6620706C61696E2C20616C736F20626C6F636B656400FF', '{"customer":"Łukasz 😀","id":"plain, also blocked","order":"plain"}', NULL, NULL, NULL, 1798165436439000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL);
INSERT INTO inbox_stored VALUES (18, 'shop/billing (waits for its next try)', 'orders', 'binary header, also blocked', 'acme', 'key of binary header, also blocked', 'binary header', X'7061796C6F6164206F662062696E617279206865616465722C20616C736F20626C6F636B656400FF', '{"customer":"Łukasz 😀","id":"binary header, also blocked","key":"key of binary header, also blocked","order":"binary header","signature":"a?b?c","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"YmluYXJ5IGhlYWRlciwgYWxzbyBibG9ja2Vk\",\"metadata\":[[\"c2lnbmF0dXJl\",\"YQBi/2M=\"],[\"Y3VzdG9tZXI=\",\"xYF1a2FzeiDwn5iA\"],[\"aWQ=\",\"YmluYXJ5IGhlYWRlciwgYWxzbyBibG9ja2Vk\"],[\"dGVuYW50\",\"YWNtZQ==\"],[\"a2V5\",\"a2V5IG9mIGJpbmFyeSBoZWFkZXIsIGFsc28gYmxvY2tlZA==\"],[\"b3JkZXI=\",\"YmluYXJ5IGhlYWRlcg==\"]]}"}', NULL, NULL, NULL, 1798165436441000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL);
INSERT INTO inbox_stored VALUES (19, 'shop/billing (waits for its next try)', 'orders', 'nil payload, also blocked', 'acme', 'key of nil payload, also blocked', 'nil payload', X'', '{"customer":"Łukasz 😀","id":"nil payload, also blocked","key":"key of nil payload, also blocked","order":"nil payload","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"bmlsIHBheWxvYWQsIGFsc28gYmxvY2tlZA==\",\"no_payload\":true}"}', NULL, NULL, NULL, 1798165436450000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL);
INSERT INTO inbox_stored VALUES (20, 'shop/shipping (waits for its next try)', 'parcels', 'custom id, also blocked', 'acme', 'key of custom id, also blocked', 'custom id', X'7061796C6F6164206F6620637573746F6D2069642C20616C736F20626C6F636B656400FF', '{"customer":"Łukasz 😀","id":"custom id, also blocked","key":"key of custom id, also blocked","order":"custom id","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"dXVpZCBvZiBjdXN0b20gaWQsIGFsc28gYmxvY2tlZA==\"}"}', NULL, NULL, NULL, 1798165436464000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL);
INSERT INTO inbox_stored VALUES (21, 'shop/billing', 'webhooks', 'accepted, also blocked', 'acme', 'key of accepted, also blocked', 'accepted', X'7061796C6F6164206F662061636365707465642C20616C736F20626C6F636B656400FF', '{"customer":"Łukasz 😀","id":"accepted, also blocked","key":"key of accepted, also blocked","order":"accepted","tenant":"acme"}', 'text/plain', 'fill', 1700000000000000, 1700000000000000, 'accepted', 1, 0, NULL, NULL, NULL, NULL, NULL);
INSERT INTO inbox_stored VALUES (22, 'shop/billing', 'orders', 'plain, dead', '', NULL, NULL, X'7061796C6F6164206F6620706C61696E2C206465616400FF', '{"customer":"Łukasz 😀","id":"plain, dead"}', NULL, NULL, NULL, 1798165436499000, 'dead', 0, 1, NULL, NULL, NULL, 'no such customer', 1798165436499000);
INSERT INTO inbox_stored VALUES (23, 'shop/billing', 'orders', 'binary header, dead', 'acme', 'key of binary header, dead', NULL, X'7061796C6F6164206F662062696E617279206865616465722C206465616400FF', '{"customer":"Łukasz 😀","id":"binary header, dead","key":"key of binary header, dead","signature":"a?b?c","tenant":"acme"}', NULL, NULL, NULL, 1798165436522000, 'dead', 0, 1, NULL, NULL, NULL, 'no such customer', 1798165436522000);
INSERT INTO inbox_stored VALUES (24, 'shop/billing', 'orders', 'nil payload, dead', 'acme', 'key of nil payload, dead', NULL, X'', '{"customer":"Łukasz 😀","id":"nil payload, dead","key":"key of nil payload, dead","tenant":"acme"}', NULL, NULL, NULL, 1798165436535000, 'dead', 0, 1, NULL, NULL, NULL, 'no such customer', 1798165436535000);
INSERT INTO inbox_stored VALUES (25, 'shop/shipping', 'parcels', 'custom id, dead', 'acme', 'key of custom id, dead', NULL, X'7061796C6F6164206F6620637573746F6D2069642C206465616400FF', '{"customer":"Łukasz 😀","id":"custom id, dead","key":"key of custom id, dead","tenant":"acme"}', NULL, NULL, NULL, 1798165436546000, 'dead', 0, 1, NULL, NULL, NULL, 'no such customer', 1798165436546000);
INSERT INTO inbox_stored VALUES (26, 'shop/billing', 'webhooks', 'accepted, dead', 'acme', 'key of accepted, dead', NULL, X'7061796C6F6164206F662061636365707465642C206465616400FF', '{"customer":"Łukasz 😀","id":"accepted, dead","key":"key of accepted, dead","tenant":"acme"}', 'text/plain', 'fill', 1700000000000000, 1700000000000000, 'dead', 1, 1, NULL, NULL, NULL, 'no such customer', 1798165436975000);
INSERT INTO inbox_stored VALUES (47, 'shop/billing (waits for its next try)', 'webhooks', 'accepted, retrying', 'acme', 'key of accepted, retrying', NULL, X'7061796C6F6164206F662061636365707465642C207265747279696E6700FF', '{"customer":"Łukasz 😀","id":"accepted, retrying","key":"key of accepted, retrying","tenant":"acme","watermill-inbox-content-type":"text/plain","watermill-inbox-delivered":"{\"uuid\":\"YWNjZXB0ZWQsIHJldHJ5aW5n\",\"accepted\":true}","watermill-inbox-occurred-at":"2023-11-14T22:13:20Z","watermill-inbox-source":"fill"}', 'text/plain', 'fill', 1700000000000000, 1798168557146729, 'accepted', 0, 1, NULL, NULL, NULL, 'no such customer', NULL);
INSERT INTO inbox_stored VALUES (53, 'shop/billing (waits for its next try)', 'webhooks', 'accepted, failed again', 'acme', 'key of accepted, failed again', NULL, X'7061796C6F6164206F662061636365707465642C206661696C656420616761696E00FF', '{"customer":"Łukasz 😀","id":"accepted, failed again","key":"key of accepted, failed again","tenant":"acme","watermill-inbox-content-type":"text/plain","watermill-inbox-delivered":"{\"uuid\":\"YWNjZXB0ZWQsIGZhaWxlZCBhZ2Fpbg==\",\"accepted\":true}","watermill-inbox-occurred-at":"2023-11-14T22:13:20Z","watermill-inbox-source":"fill"}', 'text/plain', 'fill', 1700000000000000, 1798168756567309, 'accepted', 0, 1, NULL, NULL, NULL, 'no such customer', NULL);
INSERT INTO inbox_stored VALUES (54, 'shop/shipping (waits for its next try)', 'parcels', 'custom id, failed again', 'acme', 'key of custom id, failed again', NULL, X'7061796C6F6164206F6620637573746F6D2069642C206661696C656420616761696E00FF', '{"customer":"Łukasz 😀","id":"custom id, failed again","key":"key of custom id, failed again","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"Y3VzdG9tIGlkLCBmYWlsZWQgYWdhaW4=\",\"accepted\":true}"}', NULL, NULL, NULL, 1798169461368253, 'accepted', 0, 1, NULL, NULL, NULL, 'no such customer', NULL);
INSERT INTO inbox_stored VALUES (55, 'shop/billing (waits for its next try)', 'orders', 'binary header, failed again', 'acme', 'key of binary header, failed again', NULL, X'7061796C6F6164206F662062696E617279206865616465722C206661696C656420616761696E00FF', '{"customer":"Łukasz 😀","id":"binary header, failed again","key":"key of binary header, failed again","signature":"a?b?c","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"YmluYXJ5IGhlYWRlciwgZmFpbGVkIGFnYWlu\",\"accepted\":true}"}', NULL, NULL, NULL, 1798169540113703, 'accepted', 0, 1, NULL, NULL, NULL, 'no such customer', NULL);
INSERT INTO inbox_stored VALUES (56, 'shop/billing (waits for its next try)', 'orders', 'nil payload, failed again', 'acme', 'key of nil payload, failed again', NULL, X'', '{"customer":"Łukasz 😀","id":"nil payload, failed again","key":"key of nil payload, failed again","tenant":"acme","watermill-inbox-delivered":"{\"uuid\":\"bmlsIHBheWxvYWQsIGZhaWxlZCBhZ2Fpbg==\",\"no_payload\":true,\"accepted\":true}"}', NULL, NULL, NULL, 1798169519705811, 'accepted', 0, 1, NULL, NULL, NULL, 'no such customer', NULL);
INSERT INTO inbox_stored VALUES (57, 'shop/billing (waits for its next try)', 'orders', 'plain, failed again', '', NULL, NULL, X'7061796C6F6164206F6620706C61696E2C206661696C656420616761696E00FF', '{"customer":"Łukasz 😀","id":"plain, failed again","watermill-inbox-delivered":"{\"uuid\":\"cGxhaW4sIGZhaWxlZCBhZ2Fpbg==\",\"accepted\":true}"}', NULL, NULL, NULL, 1798169597979983, 'accepted', 0, 1, NULL, NULL, NULL, 'no such customer', NULL);
INSERT INTO inbox_stored VALUES (58, 'shop/billing', 'orders', 'plain, given up', '', NULL, NULL, X'7061796C6F6164206F6620706C61696E2C20676976656E20757000FF', '{"customer":"Łukasz 😀","id":"plain, given up"}', NULL, NULL, NULL, 1798165437225000, 'dead', 0, 1, NULL, NULL, NULL, 'no such customer', 1798165437225000);
INSERT INTO inbox_stored VALUES (59, 'shop/billing', 'orders', 'plain, replayed', '', NULL, NULL, X'7061796C6F6164206F6620706C61696E2C207265706C6179656400FF', '{"customer":"Łukasz 😀","id":"plain, replayed"}', NULL, NULL, NULL, 1798165437231000, 'accepted', 0, 0, NULL, NULL, NULL, 'no such customer', NULL);
INSERT INTO inbox_stored VALUES (60, 'shop/billing (as it was 1)', 'orders', 'plain, edited', '', NULL, NULL, X'7061796C6F6164206F6620706C61696E2C2065646974656400FF', '{"customer":"Łukasz 😀","id":"plain, edited"}', NULL, NULL, NULL, 1798165437233000, 'processed', 0, 1, NULL, NULL, NULL, 'operator
no such customer', 1800757437233000);
INSERT INTO inbox_stored VALUES (61, 'shop/billing', 'orders', 'plain, edited', '', NULL, NULL, X'65646974656400FE', '{"customer":"Łukasz 😀","id":"plain, edited"}', NULL, NULL, NULL, 1798165437234000, 'accepted', 0, 0, NULL, NULL, NULL, 'no such customer', NULL);
INSERT INTO inbox_stored VALUES (62, 'shop/billing', 'orders', 'binary header, given up', 'acme', 'key of binary header, given up', NULL, X'7061796C6F6164206F662062696E617279206865616465722C20676976656E20757000FF', '{"customer":"Łukasz 😀","id":"binary header, given up","key":"key of binary header, given up","signature":"a?b?c","tenant":"acme"}', NULL, NULL, NULL, 1798165437236000, 'dead', 0, 1, NULL, NULL, NULL, 'no such customer', 1798165437236000);
INSERT INTO inbox_stored VALUES (63, 'shop/billing', 'orders', 'binary header, replayed', 'acme', 'key of binary header, replayed', NULL, X'7061796C6F6164206F662062696E617279206865616465722C207265706C6179656400FF', '{"customer":"Łukasz 😀","id":"binary header, replayed","key":"key of binary header, replayed","signature":"a?b?c","tenant":"acme"}', NULL, NULL, NULL, 1798165437241000, 'accepted', 0, 0, NULL, NULL, NULL, 'no such customer', NULL);
INSERT INTO inbox_stored VALUES (64, 'shop/billing (as it was 1)', 'orders', 'binary header, edited', 'acme', 'key of binary header, edited', NULL, X'7061796C6F6164206F662062696E617279206865616465722C2065646974656400FF', '{"customer":"Łukasz 😀","id":"binary header, edited","key":"key of binary header, edited","signature":"a?b?c","tenant":"acme"}', NULL, NULL, NULL, 1798165437242000, 'processed', 0, 1, NULL, NULL, NULL, 'operator
no such customer', 1800757437242000);
INSERT INTO inbox_stored VALUES (65, 'shop/billing', 'orders', 'binary header, edited', 'acme', 'key of binary header, edited', NULL, X'65646974656400FE', '{"customer":"Łukasz 😀","id":"binary header, edited","key":"key of binary header, edited","signature":"a?b?c","tenant":"acme"}', NULL, NULL, NULL, 1798165437243000, 'accepted', 0, 0, NULL, NULL, NULL, 'no such customer', NULL);
INSERT INTO inbox_stored VALUES (66, 'shop/billing', 'orders', 'nil payload, given up', 'acme', 'key of nil payload, given up', NULL, X'', '{"customer":"Łukasz 😀","id":"nil payload, given up","key":"key of nil payload, given up","tenant":"acme"}', NULL, NULL, NULL, 1798165437245000, 'dead', 0, 1, NULL, NULL, NULL, 'no such customer', 1798165437245000);
INSERT INTO inbox_stored VALUES (67, 'shop/billing', 'orders', 'nil payload, replayed', 'acme', 'key of nil payload, replayed', NULL, X'', '{"customer":"Łukasz 😀","id":"nil payload, replayed","key":"key of nil payload, replayed","tenant":"acme"}', NULL, NULL, NULL, 1798165437247000, 'accepted', 0, 0, NULL, NULL, NULL, 'no such customer', NULL);
INSERT INTO inbox_stored VALUES (68, 'shop/billing (as it was 1)', 'orders', 'nil payload, edited', 'acme', 'key of nil payload, edited', NULL, X'', '{"customer":"Łukasz 😀","id":"nil payload, edited","key":"key of nil payload, edited","tenant":"acme"}', NULL, NULL, NULL, 1798165437250000, 'processed', 0, 1, NULL, NULL, NULL, 'operator
no such customer', 1800757437250000);
INSERT INTO inbox_stored VALUES (69, 'shop/billing', 'orders', 'nil payload, edited', 'acme', 'key of nil payload, edited', NULL, X'65646974656400FE', '{"customer":"Łukasz 😀","id":"nil payload, edited","key":"key of nil payload, edited","tenant":"acme"}', NULL, NULL, NULL, 1798165437250000, 'accepted', 0, 0, NULL, NULL, NULL, 'no such customer', NULL);
INSERT INTO inbox_stored VALUES (70, 'shop/shipping', 'parcels', 'custom id, given up', 'acme', 'key of custom id, given up', NULL, X'7061796C6F6164206F6620637573746F6D2069642C20676976656E20757000FF', '{"customer":"Łukasz 😀","id":"custom id, given up","key":"key of custom id, given up","tenant":"acme"}', NULL, NULL, NULL, 1798165437253000, 'dead', 0, 1, NULL, NULL, NULL, 'no such customer', 1798165437253000);
INSERT INTO inbox_stored VALUES (71, 'shop/shipping', 'parcels', 'custom id, replayed', 'acme', 'key of custom id, replayed', NULL, X'7061796C6F6164206F6620637573746F6D2069642C207265706C6179656400FF', '{"customer":"Łukasz 😀","id":"custom id, replayed","key":"key of custom id, replayed","tenant":"acme"}', NULL, NULL, NULL, 1798165437266000, 'accepted', 0, 0, NULL, NULL, NULL, 'no such customer', NULL);
INSERT INTO inbox_stored VALUES (72, 'shop/shipping (as it was 1)', 'parcels', 'custom id, edited', 'acme', 'key of custom id, edited', NULL, X'7061796C6F6164206F6620637573746F6D2069642C2065646974656400FF', '{"customer":"Łukasz 😀","id":"custom id, edited","key":"key of custom id, edited","tenant":"acme"}', NULL, NULL, NULL, 1798165437272000, 'processed', 0, 1, NULL, NULL, NULL, 'operator
no such customer', 1800757437272000);
INSERT INTO inbox_stored VALUES (73, 'shop/shipping', 'parcels', 'custom id, edited', 'acme', 'key of custom id, edited', NULL, X'65646974656400FE', '{"customer":"Łukasz 😀","id":"custom id, edited","key":"key of custom id, edited","tenant":"acme"}', NULL, NULL, NULL, 1798165437272000, 'accepted', 0, 0, NULL, NULL, NULL, 'no such customer', NULL);
INSERT INTO inbox_stored VALUES (74, 'shop/billing', 'webhooks', 'accepted, given up', 'acme', 'key of accepted, given up', NULL, X'7061796C6F6164206F662061636365707465642C20676976656E20757000FF', '{"customer":"Łukasz 😀","id":"accepted, given up","key":"key of accepted, given up","tenant":"acme","watermill-inbox-content-type":"text/plain","watermill-inbox-occurred-at":"2023-11-14T22:13:20Z","watermill-inbox-source":"fill"}', 'text/plain', 'fill', 1700000000000000, 1798165437275000, 'dead', 0, 1, NULL, NULL, NULL, 'no such customer', 1798165437275000);
INSERT INTO inbox_stored VALUES (75, 'shop/billing', 'webhooks', 'accepted, replayed', 'acme', 'key of accepted, replayed', NULL, X'7061796C6F6164206F662061636365707465642C207265706C6179656400FF', '{"customer":"Łukasz 😀","id":"accepted, replayed","key":"key of accepted, replayed","tenant":"acme"}', 'text/plain', 'fill', 1700000000000000, 1798165437277000, 'accepted', 0, 0, NULL, NULL, NULL, 'no such customer', NULL);
INSERT INTO inbox_stored VALUES (76, 'shop/billing (as it was 1)', 'webhooks', 'accepted, edited', 'acme', 'key of accepted, edited', NULL, X'7061796C6F6164206F662061636365707465642C2065646974656400FF', '{"customer":"Łukasz 😀","id":"accepted, edited","key":"key of accepted, edited","tenant":"acme"}', 'text/plain', 'fill', 1700000000000000, 1798165437279000, 'processed', 0, 1, NULL, NULL, NULL, 'operator
no such customer', 1800757437279000);
INSERT INTO inbox_stored VALUES (77, 'shop/billing', 'webhooks', 'accepted, edited', 'acme', 'key of accepted, edited', NULL, X'65646974656400FE', '{"customer":"Łukasz 😀","id":"accepted, edited","key":"key of accepted, edited","tenant":"acme"}', 'text/plain', 'fill', 1700000000000000, 1798165437280000, 'accepted', 0, 0, NULL, NULL, NULL, 'no such customer', NULL);
INSERT INTO inbox_failures VALUES ('shop/billing', 'plain, retrying', 'orders', 1, 'no such customer', 1798165436333000, 1798165436333000);
INSERT INTO inbox_failures VALUES ('shop/billing', 'binary header, retrying', 'orders', 1, 'no such customer', 1798165436339000, 1798165436339000);
INSERT INTO inbox_failures VALUES ('shop/billing', 'nil payload, retrying', 'orders', 1, 'no such customer', 1798165436347000, 1798165436347000);
INSERT INTO inbox_failures VALUES ('shop/shipping', 'custom id, retrying', 'parcels', 1, 'no such customer', 1798165436351000, 1798165436351000);
INSERT INTO inbox_failures VALUES ('shop/billing', 'plain, blocking', 'orders', 1, 'no such customer', 1798165436361000, 1798165436361000);
INSERT INTO inbox_failures VALUES ('shop/billing', 'binary header, blocking', 'orders', 1, 'no such customer', 1798165436366000, 1798165436366000);
INSERT INTO inbox_failures VALUES ('shop/billing', 'nil payload, blocking', 'orders', 1, 'no such customer', 1798165436375000, 1798165436375000);
INSERT INTO inbox_failures VALUES ('shop/shipping', 'custom id, blocking', 'parcels', 1, 'no such customer', 1798165436386000, 1798165436386000);
INSERT INTO inbox_failures VALUES ('shop/billing', 'accepted, retrying', 'orders', 1, 'no such customer', 1798165436841000, 1798165436841000);
INSERT INTO inbox_failures VALUES ('shop/billing', 'accepted, blocking', 'orders', 1, 'no such customer', 1798165436941000, 1798165436941000);
INSERT INTO inbox_failures VALUES ('shop/billing', 'accepted, failed again', 'orders', 1, 'no such customer', 1798165437028000, 1798165437028000);
INSERT INTO inbox_failures VALUES ('shop/shipping', 'custom id, failed again', 'parcels', 1, 'no such customer', 1798165437050000, 1798165437050000);
INSERT INTO inbox_failures VALUES ('shop/billing', 'binary header, failed again', 'orders', 1, 'no such customer', 1798165437084000, 1798165437084000);
INSERT INTO inbox_failures VALUES ('shop/billing', 'nil payload, failed again', 'orders', 1, 'no such customer', 1798165437161000, 1798165437161000);
INSERT INTO inbox_failures VALUES ('shop/billing', 'plain, failed again', 'orders', 1, 'no such customer', 1798165437216000, 1798165437216000);
INSERT INTO inbox_schema VALUES (1);
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence VALUES ('inbox_schema_history', 2);
INSERT INTO sqlite_sequence VALUES ('inbox_stored', 76);
