-- This migration is incompatible: stop every process that uses the tables first. The PostgreSQL file describes the
-- columns. Apply it in one transaction. In the sqlite3 shell, first run ".dbconfig defensive off".

-- +goose Up

-- Fail unless the edit below finds both constraints of both tables.
CREATE TABLE inbox_schema_edit (
    matches INTEGER CONSTRAINT "the CHECK constraints of the message tables have been changed; restore their original text" CHECK (matches = 2));

INSERT INTO inbox_schema_edit SELECT count(*) FROM sqlite_schema
WHERE name = trim('inbox_stored', '"') AND sql GLOB '*''processed'', ''dead'')*''processed'', ''dead'')*'
   OR name = trim('outbox_messages', '"') AND sql GLOB '*''forwarded'', ''dead'')*''forwarded'', ''dead'')*';

DROP TABLE inbox_schema_edit;

-- ALTER TABLE cannot change a CHECK. For a change that every row already satisfies, SQLite's manual describes this
-- edit of the schema: https://www.sqlite.org/lang_altertable.html#otheralter. Unlike a copy of the tables, it keeps
-- the indexes, triggers and columns that the application has added.
PRAGMA writable_schema = ON;

UPDATE sqlite_schema SET sql = replace(sql, '''processed'', ''dead'')', '''processed'', ''canceled'', ''dead'')')
WHERE type = 'table' AND name = trim('inbox_stored', '"');

UPDATE sqlite_schema SET sql = replace(sql, '''forwarded'', ''dead'')', '''forwarded'', ''canceled'', ''dead'')')
WHERE type = 'table' AND name = trim('outbox_messages', '"');

PRAGMA writable_schema = RESET;

-- These statements also make other connections read the schema again.
ALTER TABLE inbox_stored RENAME receipt TO lease_token;
ALTER TABLE inbox_stored ADD erased_at INTEGER;
ALTER TABLE inbox_stored ADD stripped INTEGER NOT NULL DEFAULT 0;
ALTER TABLE inbox_stored ADD expired_leases INTEGER;
ALTER TABLE inbox_stored ADD first_expired_at INTEGER;
ALTER TABLE inbox_stored ADD last_expired_at INTEGER;

ALTER TABLE outbox_messages RENAME receipt TO lease_token;
ALTER TABLE outbox_messages ADD erased_at INTEGER;
ALTER TABLE outbox_messages ADD unclassified INTEGER NOT NULL DEFAULT 0;
ALTER TABLE outbox_messages ADD outage_error TEXT;
ALTER TABLE outbox_messages ADD outage_since INTEGER;
ALTER TABLE outbox_messages ADD outage_seen_at INTEGER;

ALTER TABLE inbox_schema_pauses ADD ends_at INTEGER;

ALTER TABLE inbox_schema_routers ADD forwards INTEGER NOT NULL DEFAULT 0;
ALTER TABLE inbox_schema_routers ADD standalone INTEGER NOT NULL DEFAULT 0;
ALTER TABLE inbox_schema_routers ADD timeouts TEXT NOT NULL DEFAULT '[]';

DROP INDEX inbox_stored_finished;
DROP INDEX outbox_messages_finished;

UPDATE inbox_stored AS o
SET state = CASE WHEN k.canceled_at >= o.finished_at THEN 'canceled' ELSE o.state END,
    erased_at = CASE WHEN length(o.payload) = 0 AND o.metadata = '{}' AND coalesce(o.ordering_key, o.content_type, o.source) IS NULL THEN k.erased_at END,
    stripped = o.finished_at = 0,
    finished_at = CASE WHEN o.finished_at = 0 THEN coalesce(k.canceled_at, k.erased_at, 0) ELSE o.finished_at END
FROM inbox_stored_marks AS k WHERE k.seq = o.seq AND o.state = 'processed';

UPDATE inbox_stored SET stripped = 1 WHERE state = 'processed' AND finished_at = 0;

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

DROP TABLE inbox_stored_marks;
DROP TABLE inbox_stored_expiries;
DROP TABLE outbox_messages_marks;
DROP TABLE outbox_messages_unclassified;
DROP TABLE outbox_messages_errors;
DROP TABLE inbox_schema_pause_ends;
DROP TABLE inbox_schema_reports;

CREATE INDEX inbox_stored_finished ON inbox_stored (state, stripped, finished_at, seq) WHERE finished_at IS NOT NULL;
CREATE INDEX outbox_messages_finished ON outbox_messages (state, finished_at, seq) WHERE finished_at IS NOT NULL;

CREATE INDEX inbox_stored_lapsed ON inbox_stored (seq) WHERE expired_leases IS NOT NULL;
CREATE INDEX outbox_messages_outage ON outbox_messages (seq) WHERE outage_error IS NOT NULL;

-- The sqlite3 shell continues after an error, such as a rejected edit.
UPDATE inbox_schema SET version = 2
WHERE EXISTS (SELECT 1 FROM sqlite_schema WHERE name = trim('outbox_messages', '"') AND sql GLOB '*''canceled''*');

-- +goose Down

CREATE TABLE inbox_schema_edit (
    matches INTEGER CONSTRAINT "the CHECK constraints of the message tables have been changed; restore their original text" CHECK (matches = 2));

INSERT INTO inbox_schema_edit SELECT count(*) FROM sqlite_schema
WHERE name = trim('inbox_stored', '"') AND sql GLOB '*''processed'', ''canceled'', ''dead'')*''processed'', ''canceled'', ''dead'')*'
   OR name = trim('outbox_messages', '"') AND sql GLOB '*''forwarded'', ''canceled'', ''dead'')*''forwarded'', ''canceled'', ''dead'')*';

DROP TABLE inbox_schema_edit;

CREATE TABLE inbox_stored_marks (
    seq         INTEGER PRIMARY KEY,
    canceled_at INTEGER,
    erased_at   INTEGER
);

CREATE TABLE inbox_stored_expiries (
    seq              INTEGER PRIMARY KEY,
    leases           INTEGER NOT NULL,
    first_expired_at INTEGER NOT NULL,
    last_expired_at  INTEGER NOT NULL
);

CREATE TABLE outbox_messages_marks (
    seq         INTEGER PRIMARY KEY,
    canceled_at INTEGER,
    erased_at   INTEGER
);

CREATE TABLE outbox_messages_unclassified (
    seq      INTEGER PRIMARY KEY,
    failures INTEGER NOT NULL
);

CREATE TABLE outbox_messages_errors (
    seq             INTEGER PRIMARY KEY,
    attempt         INTEGER NOT NULL,
    last_error      TEXT    NOT NULL,
    first_failed_at INTEGER NOT NULL,
    last_failed_at  INTEGER NOT NULL
);

CREATE TABLE inbox_schema_pause_ends (
    box       TEXT    NOT NULL,
    name      TEXT    NOT NULL,
    paused_at INTEGER NOT NULL,
    ends_at   INTEGER NOT NULL,
    PRIMARY KEY (box, name)
);

CREATE TABLE inbox_schema_reports (
    id         TEXT    NOT NULL,
    forwards   INTEGER NOT NULL,
    standalone INTEGER NOT NULL,
    timeouts   TEXT    NOT NULL,
    PRIMARY KEY (id)
);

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

DROP INDEX inbox_stored_finished;
DROP INDEX outbox_messages_finished;
DROP INDEX inbox_stored_lapsed;
DROP INDEX outbox_messages_outage;

UPDATE inbox_stored SET state = 'processed', finished_at = CASE WHEN stripped THEN 0 ELSE finished_at END
WHERE state = 'canceled' OR stripped;

UPDATE outbox_messages SET state = 'forwarded' WHERE state = 'canceled';

PRAGMA writable_schema = ON;

UPDATE sqlite_schema SET sql = replace(sql, '''processed'', ''canceled'', ''dead'')', '''processed'', ''dead'')')
WHERE type = 'table' AND name = trim('inbox_stored', '"');

UPDATE sqlite_schema SET sql = replace(sql, '''forwarded'', ''canceled'', ''dead'')', '''forwarded'', ''dead'')')
WHERE type = 'table' AND name = trim('outbox_messages', '"');

PRAGMA writable_schema = RESET;

ALTER TABLE inbox_stored RENAME lease_token TO receipt;
ALTER TABLE inbox_stored DROP erased_at;
ALTER TABLE inbox_stored DROP stripped;
ALTER TABLE inbox_stored DROP expired_leases;
ALTER TABLE inbox_stored DROP first_expired_at;
ALTER TABLE inbox_stored DROP last_expired_at;

ALTER TABLE outbox_messages RENAME lease_token TO receipt;
ALTER TABLE outbox_messages DROP erased_at;
ALTER TABLE outbox_messages DROP unclassified;
ALTER TABLE outbox_messages DROP outage_error;
ALTER TABLE outbox_messages DROP outage_since;
ALTER TABLE outbox_messages DROP outage_seen_at;

ALTER TABLE inbox_schema_pauses DROP ends_at;

ALTER TABLE inbox_schema_routers DROP forwards;
ALTER TABLE inbox_schema_routers DROP standalone;
ALTER TABLE inbox_schema_routers DROP timeouts;

CREATE INDEX inbox_stored_finished ON inbox_stored (state, finished_at, seq) WHERE state IN ('processed', 'dead');
CREATE INDEX outbox_messages_finished ON outbox_messages (state, finished_at, seq) WHERE state IN ('forwarded', 'dead');

UPDATE inbox_schema SET version = 1;
