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
CREATE TABLE "inbox_schema_pauses" (
    box       TEXT    NOT NULL,
    name      TEXT    NOT NULL,
    paused_at INTEGER NOT NULL,
    paused_by TEXT    NOT NULL,
    reason    TEXT    NOT NULL,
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
CREATE TABLE "inbox_stored_marks" (
    seq         INTEGER PRIMARY KEY,
    canceled_at INTEGER,
    erased_at   INTEGER
);
CREATE TABLE "outbox_messages_marks" (
    seq         INTEGER PRIMARY KEY,
    canceled_at INTEGER,
    erased_at   INTEGER
);
CREATE TABLE "outbox_messages_schedules" (
    name       TEXT    PRIMARY KEY,
    done_until INTEGER NOT NULL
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
CREATE INDEX "inbox_schema_attempts_age" ON "inbox_schema_attempts" (failed_at);
INSERT INTO inbox_schema_history VALUES (1, 0, 1, '2026-12-26 21:16:17');
INSERT INTO inbox_schema_history VALUES (2, 1, 1, '2026-12-26 21:16:17');
INSERT INTO inbox_schema_history VALUES (3, 2, 1, '2026-12-26 21:16:17');
INSERT INTO inbox_schema_history VALUES (4, 3, 1, '2026-12-26 21:16:17');
INSERT INTO inbox_messages VALUES (1798319777386000, 'a', 'shop/payouts', '(since then the consumer has this name)', '', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1798319777398000, 'a', 'shop/unwrapping', '(since then the consumer has this name)', '', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1798319777404000, 'a', 'shop/billing', '(since then the consumer has this name)', '', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1798319777411000, 'a', 'shop/refunding', '(since then the consumer has this name)', '', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1798319777477000, 'p', 'shop/payouts', 'processed', 'acme', '1', NULL, NULL);
INSERT INTO inbox_messages VALUES (1798319777664000, 'p', '(dead hook)/shop/refunding', 'resent with key, refunded#U487J2IQPRV0JAVTM3UJMVBSI0', '', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1798319777671000, 'p', '(dead hook)/shop/refunding', 'resent, refunded#UV8FL9LGDRF497534VVKEF1V54', '', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1798319777698000, 'p', '(dead hook)/shop/refunding', 'resent, refunded', 'acme', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1798319777720000, 'p', '(dead hook)/shop/refunding', 'resent with key, refunded', 'acme', '10', NULL, NULL);
INSERT INTO inbox_messages VALUES (1798319777758000, 'p', '(dead hook)/shop/refunding', 'refunded', 'acme', '5', NULL, NULL);
INSERT INTO inbox_messages VALUES (1798319777772000, 'p', '(dead hook)/shop/refunding', 'erased dead', 'acme', '7', NULL, NULL);
INSERT INTO inbox_messages VALUES (1798319777777000, 'p', '(dead hook)/shop/unwrapping', 'outer#5PUIO0T9A1TE4PFCUMQJAQ45KK', '', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1798319777784000, 'p', '(dead hook)/shop/unwrapping', 'outer#32M3SSQ3U0B8I32H1Q9VID9625', '', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1798319778018000, 'p', '(dead hook)/shop/payouts', 'resent with key, replayed#EQ6V4A94TD4OABPRITD7K2STUK', '', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1798319778021000, 'p', '(dead hook)/shop/payouts', 'resent, replayed#BGFES6VFOQKPIVU4NIEML0HNLA', '', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1798319778032000, 'p', '(dead hook)/shop/payouts', 'resent, replayed', 'acme', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1798319778042000, 'p', '(dead hook)/shop/payouts', 'resent with key, replayed', 'acme', '11', NULL, NULL);
INSERT INTO inbox_messages VALUES (1798319778157000, 'p', 'shop/billing', 'resent, processed', 'acme', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1798319778344000, 'p', 'shop/payouts', 'canceled', 'acme', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1798319778348000, 'p', 'shop/billing', 'canceled retry', 'acme', '6', NULL, NULL);
INSERT INTO inbox_messages VALUES (1798319778351000, 'p', 'shop/payouts', 'resent, canceled', 'acme', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1798319778356000, 'p', 'shop/payouts', 'erased', 'acme', NULL, NULL, NULL);
INSERT INTO inbox_messages VALUES (1798319778360000, 'p', 'shop/refunding', 'erased dead', 'acme', '7', NULL, NULL);
INSERT INTO inbox_messages VALUES (1798319778362000, 'p', 'shop/billing', 'resent, erased', 'acme', NULL, NULL, NULL);
INSERT INTO inbox_stored VALUES (1, 'shop/billing', 'billing', 'resent, dead', 'acme', NULL, NULL, X'726573656E742C2064656164', '{"sent_at":"first","watermill-inbox-delivered":"{\"uuid\":\"cmVzZW50LCBkZWFk\",\"row\":\"shop/billing resent, dead\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true}"}', NULL, NULL, NULL, 1798319777815000, 'dead', 1, 1, NULL, NULL, NULL, 'the card was declined', 1798319777815000);
INSERT INTO inbox_stored VALUES (3, 'shop/billing', 'billing', 'resent with key, dead', 'acme', '9', NULL, X'726573656E742077697468206B65792C2064656164', '{"key":"9","sent_at":"first","watermill-inbox-delivered":"{\"uuid\":\"cmVzZW50IHdpdGgga2V5LCBkZWFk\",\"row\":\"shop/billing resent with key, dead\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true}"}', NULL, NULL, NULL, 1798319777602000, 'dead', 1, 1, NULL, NULL, NULL, 'the card was declined', 1798319777602000);
INSERT INTO inbox_stored VALUES (5, 'shop/refunding', 'refunding', 'resent, refunded', 'acme', NULL, NULL, X'726573656E742C20726566756E646564', '{"sent_at":"first","watermill-inbox-delivered":"{\"uuid\":\"cmVzZW50LCByZWZ1bmRlZA==\",\"row\":\"shop/refunding resent, refunded\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true}"}', NULL, NULL, NULL, 1798319777698000, 'dead', 1, 1, NULL, NULL, NULL, 'the card was declined', 1798319777698000);
INSERT INTO inbox_stored VALUES (7, 'shop/refunding', 'refunding', 'resent with key, refunded', 'acme', '10', NULL, X'726573656E742077697468206B65792C20726566756E646564', '{"key":"10","sent_at":"first","watermill-inbox-delivered":"{\"uuid\":\"cmVzZW50IHdpdGgga2V5LCByZWZ1bmRlZA==\",\"row\":\"shop/refunding resent with key, refunded\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true}"}', NULL, NULL, NULL, 1798319777719000, 'dead', 1, 1, NULL, NULL, NULL, 'the card was declined', 1798319777719000);
INSERT INTO inbox_stored VALUES (15, 'shop/billing', 'billing', 'resent, erased', 'acme', NULL, NULL, X'', '{}', NULL, NULL, NULL, 1798319777688000, 'processed', 1, 0, NULL, NULL, NULL, NULL, 1798319778362000);
INSERT INTO inbox_stored VALUES (17, 'shop/billing', 'billing', 'resent, dead#2090NEF35C1NLF4ARG2C7809FD', 'acme', NULL, NULL, X'726573656E742C2064656164', '{"sent_at":"second","watermill-inbox-delivered":"{\"uuid\":\"cmVzZW50LCBkZWFk\",\"row\":\"shop/billing resent, dead#2090NEF35C1NLF4ARG2C7809FD\",\"broker\":true,\"undecorated\":true,\"generated_id\":true,\"inner_id\":\"resent, dead\"}"}', NULL, NULL, NULL, 1798319777585000, 'dead', 1, 1, NULL, NULL, NULL, 'the card was declined', 1798319777585000);
INSERT INTO inbox_stored VALUES (18, 'shop/billing', 'billing', 'resent with key, dead#5GRHHTMPFP8ITQ5O1TDKP85MF5', 'acme', '9', NULL, X'726573656E742077697468206B65792C2064656164', '{"key":"9","sent_at":"second","watermill-inbox-delivered":"{\"uuid\":\"cmVzZW50IHdpdGgga2V5LCBkZWFk\",\"row\":\"shop/billing resent with key, dead#5GRHHTMPFP8ITQ5O1TDKP85MF5\",\"broker\":true,\"undecorated\":true,\"generated_id\":true,\"inner_id\":\"resent with key, dead\"}"}', NULL, NULL, NULL, 1798319777613000, 'dead', 1, 1, NULL, NULL, NULL, 'the card was declined', 1798319777613000);
INSERT INTO inbox_stored VALUES (19, 'shop/refunding', 'refunding', 'resent, refunded#UV8FL9LGDRF497534VVKEF1V54', 'acme', NULL, NULL, X'726573656E742C20726566756E646564', '{"sent_at":"second","watermill-inbox-delivered":"{\"uuid\":\"cmVzZW50LCByZWZ1bmRlZA==\",\"row\":\"shop/refunding resent, refunded#UV8FL9LGDRF497534VVKEF1V54\",\"broker\":true,\"undecorated\":true,\"generated_id\":true,\"inner_id\":\"resent, refunded\"}"}', NULL, NULL, NULL, 1798319777671000, 'dead', 1, 1, NULL, NULL, NULL, 'the card was declined', 1798319777671000);
INSERT INTO inbox_stored VALUES (20, 'shop/refunding', 'refunding', 'resent with key, refunded#U487J2IQPRV0JAVTM3UJMVBSI0', 'acme', '10', NULL, X'726573656E742077697468206B65792C20726566756E646564', '{"key":"10","sent_at":"second","watermill-inbox-delivered":"{\"uuid\":\"cmVzZW50IHdpdGgga2V5LCByZWZ1bmRlZA==\",\"row\":\"shop/refunding resent with key, refunded#U487J2IQPRV0JAVTM3UJMVBSI0\",\"broker\":true,\"undecorated\":true,\"generated_id\":true,\"inner_id\":\"resent with key, refunded\"}"}', NULL, NULL, NULL, 1798319777664000, 'dead', 1, 1, NULL, NULL, NULL, 'the card was declined', 1798319777664000);
INSERT INTO inbox_stored VALUES (23, 'shop/billing', 'billing', 'resent, processed#FG72GNI27AES4TAPK746RSJ5V1', 'acme', NULL, NULL, X'726573656E742C2070726F636573736564', '{"sent_at":"second","watermill-inbox-delivered":"{\"uuid\":\"cmVzZW50LCBwcm9jZXNzZWQ=\",\"row\":\"shop/billing resent, processed#FG72GNI27AES4TAPK746RSJ5V1\",\"broker\":true,\"undecorated\":true,\"generated_id\":true,\"inner_id\":\"resent, processed\"}"}', NULL, NULL, NULL, 1798319777763000, 'dead', 1, 1, NULL, NULL, NULL, 'the card was declined', 1798319777763000);
INSERT INTO inbox_stored VALUES (24, 'shop/billing', 'billing', 'resent, erased#BMN9VKHH60GGA654U9SVA7CV91', 'acme', NULL, NULL, X'726573656E742C20657261736564', '{"sent_at":"second","watermill-inbox-delivered":"{\"uuid\":\"cmVzZW50LCBlcmFzZWQ=\",\"row\":\"shop/billing resent, erased#BMN9VKHH60GGA654U9SVA7CV91\",\"broker\":true,\"undecorated\":true,\"generated_id\":true,\"inner_id\":\"resent, erased\"}"}', NULL, NULL, NULL, 1798319777922000, 'dead', 1, 1, NULL, NULL, NULL, 'the card was declined', 1798319777922000);
INSERT INTO inbox_stored VALUES (25, 'shop/refunding', 'refunding', 'refunded', 'acme', '5', NULL, X'726566756E646564', '{"key":"5","sent_at":"first","watermill-inbox-delivered":"{\"uuid\":\"cmVmdW5kZWQ=\",\"row\":\"shop/refunding refunded\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true}"}', NULL, NULL, NULL, 1798319777758000, 'dead', 0, 1, NULL, NULL, NULL, 'the card was declined', 1798319777758000);
INSERT INTO inbox_stored VALUES (26, 'shop/refunding', 'refunding', 'erased dead', 'acme', '7', NULL, X'', '{}', NULL, NULL, NULL, 1798319777772000, 'processed', 0, 0, NULL, NULL, NULL, NULL, 1798319778360000);
INSERT INTO inbox_stored VALUES (27, 'shop/unwrapping', 'unwrapping', 'outer#5PUIO0T9A1TE4PFCUMQJAQ45KK', 'acme', NULL, NULL, X'696E6E65722C20726566756E646564', '{"new_id":"c","sent_at":"first","watermill-inbox-delivered":"{\"uuid\":\"b3V0ZXI=\",\"row\":\"shop/unwrapping outer#5PUIO0T9A1TE4PFCUMQJAQ45KK\",\"broker\":true,\"undecorated\":true,\"generated_id\":true,\"inner_id\":\"c\"}"}', NULL, NULL, NULL, 1798319777777000, 'dead', 0, 1, NULL, NULL, NULL, 'the card was declined', 1798319777777000);
INSERT INTO inbox_stored VALUES (28, 'shop/unwrapping', 'unwrapping', 'outer#32M3SSQ3U0B8I32H1Q9VID9625', 'acme', '13', NULL, X'696E6E65722077697468206B65792C20726566756E646564', '{"new_id":"d","new_key":"13","sent_at":"first","watermill-inbox-delivered":"{\"uuid\":\"b3V0ZXI=\",\"row\":\"shop/unwrapping outer#32M3SSQ3U0B8I32H1Q9VID9625\",\"broker\":true,\"undecorated\":true,\"generated_id\":true,\"inner_id\":\"d\"}"}', NULL, NULL, NULL, 1798319777784000, 'dead', 0, 1, NULL, NULL, NULL, 'the card was declined', 1798319777784000);
INSERT INTO inbox_stored VALUES (29, 'shop/billing', 'billing', 'canceled retry', 'acme', '6', NULL, X'63616E63656C6564207265747279', '{"key":"6","sent_at":"first","watermill-inbox-delivered":"{\"uuid\":\"Y2FuY2VsZWQgcmV0cnk=\",\"row\":\"shop/billing canceled retry\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true,\"recompute_key\":true}"}', NULL, NULL, NULL, 1798323320311832, 'processed', 0, 0, NULL, NULL, NULL, 'the provider is unavailable', 1798319778348000);
INSERT INTO inbox_stored VALUES (30, 'shop/unwrapping (waits for its next try)', 'unwrapping', 'outer#PABO24MA3EUSLUM266PPK8US9M', 'acme', NULL, NULL, X'696E6E65722C207265747279696E67', '{"new_id":"a","sent_at":"first","watermill-inbox-delivered":"{\"uuid\":\"b3V0ZXI=\",\"row\":\"shop/unwrapping outer#PABO24MA3EUSLUM266PPK8US9M\",\"broker\":true,\"undecorated\":true,\"generated_id\":true,\"inner_id\":\"a\"}"}', NULL, NULL, NULL, 1798323323030811, 'accepted', 0, 1, NULL, NULL, NULL, 'the provider is unavailable', NULL);
INSERT INTO inbox_stored VALUES (31, 'shop/unwrapping (waits for its next try)', 'unwrapping', 'outer#7OHUG5G075CKKCS99TIM9ODH6I', 'acme', '12', NULL, X'696E6E65722077697468206B65792C207265747279696E67', '{"new_id":"b","new_key":"12","sent_at":"first","watermill-inbox-delivered":"{\"uuid\":\"b3V0ZXI=\",\"row\":\"shop/unwrapping outer#7OHUG5G075CKKCS99TIM9ODH6I\",\"broker\":true,\"undecorated\":true,\"generated_id\":true,\"inner_id\":\"b\"}"}', NULL, NULL, NULL, 1798323505858404, 'accepted', 0, 1, NULL, NULL, NULL, 'the provider is unavailable', NULL);
INSERT INTO inbox_stored VALUES (32, 'shop/payouts (waits for its next try)', 'payouts', 'duplicate of processed', 'acme', '1', NULL, X'70726F636573736564', '{"key":"1","sent_at":"first","watermill-inbox-delivered":"{\"uuid\":\"ZHVwbGljYXRlIG9mIHByb2Nlc3NlZA==\",\"row\":\"shop/payouts duplicate of processed\",\"broker\":true,\"undecorated\":true}"}', NULL, NULL, NULL, 1798319778270000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL);
INSERT INTO inbox_stored VALUES (34, 'shop/payouts (waits for its next try)', 'payouts', 'paused', 'acme', NULL, NULL, X'706175736564', '{"sent_at":"first","watermill-inbox-delivered":"{\"uuid\":\"cGF1c2Vk\",\"row\":\"shop/payouts paused\",\"broker\":true,\"undecorated\":true}"}', NULL, NULL, NULL, 1798319778275000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL);
INSERT INTO inbox_stored VALUES (36, 'shop/payouts (waits for its next try)', 'payouts', 'paused with key', 'acme', '2', NULL, X'7061757365642077697468206B6579', '{"key":"2","sent_at":"first","watermill-inbox-delivered":"{\"uuid\":\"cGF1c2VkIHdpdGgga2V5\",\"row\":\"shop/payouts paused with key\",\"broker\":true,\"undecorated\":true}"}', NULL, NULL, NULL, 1798319778279000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL);
INSERT INTO inbox_stored VALUES (38, 'shop/payouts (waits for its next try)', 'payouts', 'duplicate of paused', 'acme', '2', NULL, X'7061757365642077697468206B6579', '{"key":"2","sent_at":"first","watermill-inbox-delivered":"{\"uuid\":\"ZHVwbGljYXRlIG9mIHBhdXNlZA==\",\"row\":\"shop/payouts duplicate of paused\",\"broker\":true,\"undecorated\":true}"}', NULL, NULL, NULL, 1798319778282000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL);
INSERT INTO inbox_stored VALUES (40, 'shop/payouts (waits for its next try)', 'payouts', 'first with a wrong key', 'acme', '1', NULL, X'6669727374207769746820612077726F6E67206B6579', '{"key":"1","new_key":"3","sent_at":"first","watermill-inbox-delivered":"{\"uuid\":\"Zmlyc3Qgd2l0aCBhIHdyb25nIGtleQ==\",\"row\":\"shop/payouts first with a wrong key\",\"broker\":true,\"undecorated\":true}"}', NULL, NULL, NULL, 1798319778287000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL);
INSERT INTO inbox_stored VALUES (42, 'shop/payouts (waits for its next try)', 'payouts', 'second with a wrong key', 'acme', '1', NULL, X'7365636F6E64207769746820612077726F6E67206B6579', '{"key":"1","new_key":"4","sent_at":"first","watermill-inbox-delivered":"{\"uuid\":\"c2Vjb25kIHdpdGggYSB3cm9uZyBrZXk=\",\"row\":\"shop/payouts second with a wrong key\",\"broker\":true,\"undecorated\":true}"}', NULL, NULL, NULL, 1798319778291000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL);
INSERT INTO inbox_stored VALUES (44, 'shop/payouts', 'payouts', 'canceled', 'acme', NULL, NULL, X'63616E63656C6564', '{"sent_at":"first","watermill-inbox-delivered":"{\"uuid\":\"Y2FuY2VsZWQ=\",\"row\":\"shop/payouts canceled\",\"broker\":true,\"undecorated\":true}"}', NULL, NULL, NULL, 1798319778295000, 'processed', 0, 0, NULL, NULL, NULL, NULL, 1798319778344000);
INSERT INTO inbox_stored VALUES (46, 'shop/payouts', 'payouts', 'erased', 'acme', NULL, NULL, X'', '{}', NULL, NULL, NULL, 1798319778298000, 'processed', 0, 0, NULL, NULL, NULL, NULL, 1798319778356000);
INSERT INTO inbox_stored VALUES (48, 'shop/payouts (waits for its next try)', 'payouts', 'resent', 'acme', NULL, NULL, X'726573656E74', '{"sent_at":"first","watermill-inbox-delivered":"{\"uuid\":\"cmVzZW50\",\"row\":\"shop/payouts resent\",\"broker\":true,\"undecorated\":true}"}', NULL, NULL, NULL, 1798319778300000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL);
INSERT INTO inbox_stored VALUES (50, 'shop/payouts (waits for its next try)', 'payouts', 'resent with key', 'acme', '8', NULL, X'726573656E742077697468206B6579', '{"key":"8","sent_at":"first","watermill-inbox-delivered":"{\"uuid\":\"cmVzZW50IHdpdGgga2V5\",\"row\":\"shop/payouts resent with key\",\"broker\":true,\"undecorated\":true}"}', NULL, NULL, NULL, 1798319778307000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL);
INSERT INTO inbox_stored VALUES (52, 'shop/payouts', 'payouts', 'resent, canceled', 'acme', NULL, NULL, X'726573656E742C2063616E63656C6564', '{"sent_at":"first","watermill-inbox-delivered":"{\"uuid\":\"cmVzZW50LCBjYW5jZWxlZA==\",\"row\":\"shop/payouts resent, canceled\",\"broker\":true,\"undecorated\":true}"}', NULL, NULL, NULL, 1798319778311000, 'processed', 0, 0, NULL, NULL, NULL, NULL, 1798319778351000);
INSERT INTO inbox_stored VALUES (54, 'shop/unwrapping (waits for its next try)', 'unwrapping', 'outer', 'acme', NULL, NULL, X'666972737420696E6E65722C20706175736564', '{"new_id":"e","sent_at":"first","watermill-inbox-delivered":"{\"uuid\":\"b3V0ZXI=\",\"row\":\"shop/unwrapping outer\",\"broker\":true,\"undecorated\":true}"}', NULL, NULL, NULL, 1798319778314000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL);
INSERT INTO inbox_stored VALUES (56, 'shop/unwrapping (waits for its next try)', 'unwrapping', 'outer#U67QCOJ115QG8F24PQRSDQVASV', 'acme', NULL, NULL, X'7365636F6E6420696E6E65722C20706175736564', '{"new_id":"f","sent_at":"first","watermill-inbox-delivered":"{\"uuid\":\"b3V0ZXI=\",\"row\":\"shop/unwrapping outer#U67QCOJ115QG8F24PQRSDQVASV\",\"broker\":true,\"undecorated\":true,\"generated_id\":true}"}', NULL, NULL, NULL, 1798319778316000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL);
INSERT INTO inbox_stored VALUES (57, 'shop/payouts (waits for its next try)', 'payouts', 'resent#ROES6KG2RNKQTDJ246HQ4SUHLU', 'acme', NULL, NULL, X'726573656E74', '{"sent_at":"second","watermill-inbox-delivered":"{\"uuid\":\"cmVzZW50\",\"row\":\"shop/payouts resent#ROES6KG2RNKQTDJ246HQ4SUHLU\",\"broker\":true,\"undecorated\":true,\"generated_id\":true}"}', NULL, NULL, NULL, 1798319778330000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL);
INSERT INTO inbox_stored VALUES (58, 'shop/payouts (waits for its next try)', 'payouts', 'resent with key#134CF8TAHUT51NCRAVB17PHVBH', 'acme', '8', NULL, X'726573656E742077697468206B6579', '{"key":"8","sent_at":"second","watermill-inbox-delivered":"{\"uuid\":\"cmVzZW50IHdpdGgga2V5\",\"row\":\"shop/payouts resent with key#134CF8TAHUT51NCRAVB17PHVBH\",\"broker\":true,\"undecorated\":true,\"generated_id\":true}"}', NULL, NULL, NULL, 1798319778334000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL);
INSERT INTO inbox_stored VALUES (59, 'shop/payouts (waits for its next try)', 'payouts', 'resent, canceled#T4CLE5VMPJ2V8P9SSTAIB1GPGT', 'acme', NULL, NULL, X'726573656E742C2063616E63656C6564', '{"sent_at":"second","watermill-inbox-delivered":"{\"uuid\":\"cmVzZW50LCBjYW5jZWxlZA==\",\"row\":\"shop/payouts resent, canceled#T4CLE5VMPJ2V8P9SSTAIB1GPGT\",\"broker\":true,\"undecorated\":true,\"generated_id\":true}"}', NULL, NULL, NULL, 1798319778336000, 'accepted', 0, 0, NULL, NULL, NULL, NULL, NULL);
INSERT INTO inbox_stored VALUES (60, 'shop/payouts (waits for its next try)', 'payouts', 'resent, replayed', 'acme', NULL, NULL, X'726573656E742C207265706C61796564', '{"sent_at":"first","watermill-inbox-delivered":"{\"uuid\":\"cmVzZW50LCByZXBsYXllZA==\",\"row\":\"shop/payouts resent, replayed\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true}"}', NULL, NULL, NULL, 1798319778339000, 'accepted', 0, 0, NULL, NULL, NULL, 'the card was declined', NULL);
INSERT INTO inbox_stored VALUES (61, 'shop/payouts (waits for its next try)', 'payouts', 'resent, replayed#BGFES6VFOQKPIVU4NIEML0HNLA', 'acme', NULL, NULL, X'726573656E742C207265706C61796564', '{"sent_at":"second","watermill-inbox-delivered":"{\"uuid\":\"cmVzZW50LCByZXBsYXllZA==\",\"row\":\"shop/payouts resent, replayed#BGFES6VFOQKPIVU4NIEML0HNLA\",\"broker\":true,\"undecorated\":true,\"generated_id\":true,\"inner_id\":\"resent, replayed\"}"}', NULL, NULL, NULL, 1798319778340000, 'accepted', 0, 0, NULL, NULL, NULL, 'the card was declined', NULL);
INSERT INTO inbox_stored VALUES (62, 'shop/payouts (waits for its next try)', 'payouts', 'resent with key, replayed', 'acme', '11', NULL, X'726573656E742077697468206B65792C207265706C61796564', '{"key":"11","sent_at":"first","watermill-inbox-delivered":"{\"uuid\":\"cmVzZW50IHdpdGgga2V5LCByZXBsYXllZA==\",\"row\":\"shop/payouts resent with key, replayed\",\"broker\":true,\"undecorated\":true,\"key_confirmed\":true}"}', NULL, NULL, NULL, 1798319778342000, 'accepted', 0, 0, NULL, NULL, NULL, 'the card was declined', NULL);
INSERT INTO inbox_stored VALUES (63, 'shop/payouts (waits for its next try)', 'payouts', 'resent with key, replayed#EQ6V4A94TD4OABPRITD7K2STUK', 'acme', '11', NULL, X'726573656E742077697468206B65792C207265706C61796564', '{"key":"11","sent_at":"second","watermill-inbox-delivered":"{\"uuid\":\"cmVzZW50IHdpdGgga2V5LCByZXBsYXllZA==\",\"row\":\"shop/payouts resent with key, replayed#EQ6V4A94TD4OABPRITD7K2STUK\",\"broker\":true,\"undecorated\":true,\"generated_id\":true,\"inner_id\":\"resent with key, replayed\"}"}', NULL, NULL, NULL, 1798319778342000, 'accepted', 0, 0, NULL, NULL, NULL, 'the card was declined', NULL);
INSERT INTO inbox_failures VALUES ('shop/unwrapping', 'outer#PABO24MA3EUSLUM266PPK8US9M', 'unwrapping', 1, 'the provider is unavailable', 1798319778238000, 1798319778238000);
INSERT INTO inbox_failures VALUES ('shop/unwrapping', 'outer#7OHUG5G075CKKCS99TIM9ODH6I', 'unwrapping', 1, 'the provider is unavailable', 1798319778242000, 1798319778242000);
INSERT INTO outbox_messages VALUES (3, 'invoices', 'f7df06b3-6fca-8c01-b4fc-d5afee8a4cd8', '', NULL, NULL, X'7469636B', '{"watermill-inbox-schedule":"yearly","watermill-inbox-tick":"2023-01-01T00:00:00Z"}', NULL, NULL, NULL, 1798319777433000, 'pending', 0, 0, NULL, NULL, NULL, NULL, NULL);
INSERT INTO outbox_messages VALUES (7, 'receipts', 'due', '', NULL, NULL, X'647565', '{}', NULL, NULL, NULL, 1798319778365000, 'pending', 0, 0, NULL, NULL, NULL, NULL, NULL);
INSERT INTO outbox_messages VALUES (8, 'receipts', 'canceled', '', NULL, NULL, X'63616E63656C6564', '{}', NULL, NULL, NULL, 1798319778366000, 'forwarded', 0, 0, NULL, NULL, NULL, NULL, 1798319778373000);
INSERT INTO outbox_messages VALUES (9, 'receipts', 'erased', '', NULL, NULL, X'', '{}', NULL, NULL, NULL, 1798319778368000, 'forwarded', 0, 0, NULL, NULL, NULL, NULL, 1798319778376000);
INSERT INTO outbox_messages VALUES (10, 'invoices', 'paused', '', NULL, NULL, X'706175736564', '{}', NULL, NULL, NULL, 1798319778370000, 'pending', 0, 0, NULL, NULL, NULL, NULL, NULL);
INSERT INTO inbox_schema VALUES (1);
INSERT INTO inbox_schema_pauses VALUES ('outbox', 'invoices', 1798319777359000, 'operator', 'the provider is down');
INSERT INTO inbox_schema_pauses VALUES ('inbox', 'shop/payouts', 1798319778248000, 'operator', 'the provider is down');
INSERT INTO inbox_schema_pauses VALUES ('inbox', 'shop/unwrapping', 1798319778251000, 'operator', 'the provider is down');
INSERT INTO inbox_schema_activity VALUES ('inbox', 'shop/payouts', 1, 1798319760000000, 1, 4, 4, 1798319778049997);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'shop/payouts', 60, 1798318800000000, 1, 4, 4, 1798319778049997);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'shop/billing', 1, 1798319760000000, 1, 9, 8, 1798319778246000);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'shop/unwrapping', 1, 1798319760000000, 0, 4, 2, 1798319778245997);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'shop/refunding', 1, 1798319760000000, 0, 6, 6, 1798319778049999);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'shop/billing', 60, 1798318800000000, 1, 9, 8, 1798319778246000);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'shop/unwrapping', 60, 1798318800000000, 0, 4, 2, 1798319778245997);
INSERT INTO inbox_schema_activity VALUES ('inbox', 'shop/refunding', 60, 1798318800000000, 0, 6, 6, 1798319778049999);
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'resent, processed', 1798319777578000, 1, 'acme', 'the card was declined');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'resent, dead#2090NEF35C1NLF4ARG2C7809FD', 1798319777582000, 1, 'acme', 'the card was declined');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'resent with key, dead', 1798319777599000, 1, 'acme', 'the card was declined');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'resent with key, dead#5GRHHTMPFP8ITQ5O1TDKP85MF5', 1798319777609000, 1, 'acme', 'the card was declined');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/refunding', 'resent, refunded#UV8FL9LGDRF497534VVKEF1V54', 1798319777658000, 1, 'acme', 'the card was declined');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/refunding', 'resent with key, refunded#U487J2IQPRV0JAVTM3UJMVBSI0', 1798319777661000, 1, 'acme', 'the card was declined');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/refunding', 'resent, refunded', 1798319777693000, 1, 'acme', 'the card was declined');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/refunding', 'resent with key, refunded', 1798319777715000, 1, 'acme', 'the card was declined');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/refunding', 'refunded', 1798319777754000, 1, 'acme', 'the card was declined');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'resent, processed#FG72GNI27AES4TAPK746RSJ5V1', 1798319777761000, 1, 'acme', 'the card was declined');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/unwrapping', 'outer', 1798319777775000, 1, 'acme', 'the card was declined');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/unwrapping', 'outer#5PUIO0T9A1TE4PFCUMQJAQ45KK', 1798319777777000, 1, 'acme', 'the card was declined');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/unwrapping', 'outer', 1798319777782000, 1, 'acme', 'the card was declined');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/unwrapping', 'outer#32M3SSQ3U0B8I32H1Q9VID9625', 1798319777784000, 1, 'acme', 'the card was declined');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'resent, dead', 1798319777812000, 1, 'acme', 'the card was declined');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'resent, erased#BMN9VKHH60GGA654U9SVA7CV91', 1798319777914000, 1, 'acme', 'the card was declined');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/payouts', 'resent with key, replayed#EQ6V4A94TD4OABPRITD7K2STUK', 1798319778012000, 1, 'acme', 'the card was declined');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/payouts', 'resent, replayed#BGFES6VFOQKPIVU4NIEML0HNLA', 1798319778015000, 1, 'acme', 'the card was declined');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/payouts', 'resent, replayed', 1798319778030000, 1, 'acme', 'the card was declined');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/payouts', 'resent with key, replayed', 1798319778039000, 1, 'acme', 'the card was declined');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/billing', 'canceled retry', 1798319778232000, 1, 'acme', 'the provider is unavailable');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/unwrapping', 'outer#PABO24MA3EUSLUM266PPK8US9M', 1798319778238000, 1, 'acme', 'the provider is unavailable');
INSERT INTO inbox_schema_attempts VALUES ('inbox', 'shop/unwrapping', 'outer#7OHUG5G075CKKCS99TIM9ODH6I', 1798319778242000, 1, 'acme', 'the provider is unavailable');
INSERT INTO inbox_stored_marks VALUES (15, 1798319778362000, 1798319778363000);
INSERT INTO inbox_stored_marks VALUES (26, 1798319778360000, 1798319778360000);
INSERT INTO inbox_stored_marks VALUES (29, 1798319778348000, NULL);
INSERT INTO inbox_stored_marks VALUES (44, 1798319778344000, NULL);
INSERT INTO inbox_stored_marks VALUES (46, 1798319778356000, 1798319778357000);
INSERT INTO inbox_stored_marks VALUES (52, 1798319778351000, NULL);
INSERT INTO outbox_messages_marks VALUES (8, 1798319778373000, NULL);
INSERT INTO outbox_messages_marks VALUES (9, 1798319778376000, 1798319778376000);
INSERT INTO outbox_messages_schedules VALUES ('yearly', 1593561600000000);
INSERT INTO outbox_messages_schedules VALUES ('shop/yearly', 1688169600000000);
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence VALUES ('inbox_schema_history', 4);
INSERT INTO sqlite_sequence VALUES ('outbox_messages', 10);
INSERT INTO sqlite_sequence VALUES ('inbox_stored', 59);
