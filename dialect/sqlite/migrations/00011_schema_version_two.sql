-- This migration is incompatible: stop every process that uses the tables first. The PostgreSQL file describes the
-- columns. Apply it in one transaction, and stop at the first error. For the sqlite3 shell, that is:
--
--     { echo '.dbconfig defensive off'; echo 'BEGIN;'; cat this.sql; echo 'COMMIT;'; } | sqlite3 -bail app.db
--
-- For a client that continues after an error, each section changes the version only if every fact has been copied,
-- and finally rolls itself back unless it is complete.

-- +goose Up

SAVEPOINT watermill_conversion;

-- Fail unless the edit below finds both constraints of both tables.
CREATE TABLE inbox_schema_edit (
    matches INTEGER CONSTRAINT "the CHECK constraints of the message tables have been changed; restore their original text" CHECK (matches = 2));

INSERT INTO inbox_schema_edit SELECT count(*) FROM sqlite_schema
WHERE name = trim('inbox_stored', '"') AND sql GLOB '*''processed'', ''dead'')*''processed'', ''dead'')*'
   OR name = trim('outbox_messages', '"') AND sql GLOB '*''forwarded'', ''dead'')*''forwarded'', ''dead'')*';

DROP TABLE inbox_schema_edit;

-- Some errors, such as a full disk, roll back the transaction. That restores the names, so the tables are not dropped.
ALTER TABLE inbox_stored_marks RENAME TO inbox_stored_marks_old;
ALTER TABLE inbox_stored_expiries RENAME TO inbox_stored_expiries_old;
ALTER TABLE outbox_messages_marks RENAME TO outbox_messages_marks_old;
ALTER TABLE outbox_messages_unclassified RENAME TO outbox_messages_unclassified_old;
ALTER TABLE outbox_messages_errors RENAME TO outbox_messages_errors_old;
ALTER TABLE inbox_schema_pause_ends RENAME TO inbox_schema_pause_ends_old;
ALTER TABLE inbox_schema_reports RENAME TO inbox_schema_reports_old;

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
FROM inbox_stored_marks_old AS k WHERE k.seq = o.seq AND o.state = 'processed';

UPDATE inbox_stored SET stripped = 1 WHERE state = 'processed' AND finished_at = 0;

UPDATE inbox_stored AS o SET expired_leases = k.leases, first_expired_at = k.first_expired_at, last_expired_at = k.last_expired_at
FROM inbox_stored_expiries_old AS k WHERE k.seq = o.seq AND o.finished_at IS NULL;

UPDATE outbox_messages AS o
SET state = CASE WHEN k.canceled_at >= o.finished_at THEN 'canceled' ELSE o.state END,
    erased_at = CASE WHEN k.erased_at >= o.finished_at OR o.attempt = 0 AND k.erased_at >= o.due_at THEN k.erased_at END
FROM outbox_messages_marks_old AS k WHERE k.seq = o.seq AND o.state = 'forwarded';

UPDATE outbox_messages AS o SET unclassified = k.failures
FROM outbox_messages_unclassified_old AS k WHERE k.seq = o.seq AND k.failures <= o.rejections;

UPDATE outbox_messages AS o SET outage_error = k.last_error, outage_since = k.first_failed_at, outage_seen_at = k.last_failed_at
FROM outbox_messages_errors_old AS k WHERE k.seq = o.seq AND o.finished_at IS NULL AND o.rejections = 0 AND o.attempt >= k.attempt;

UPDATE inbox_schema_pauses AS p SET ends_at = e.ends_at
FROM inbox_schema_pause_ends_old AS e WHERE e.box = p.box AND e.name = p.name AND e.paused_at = p.paused_at;

UPDATE inbox_schema_routers AS r SET forwards = k.forwards, standalone = k.standalone, timeouts = k.timeouts
FROM inbox_schema_reports_old AS k WHERE k.id = r.id;

UPDATE inbox_schema SET version = 2
WHERE (SELECT count(*) FROM sqlite_schema
       WHERE name IN (trim('inbox_stored', '"'), trim('outbox_messages', '"')) AND sql GLOB '*''canceled''*''canceled''*') = 2
    AND NOT EXISTS (SELECT o.lease_token FROM inbox_stored AS o WHERE o.state IN ('processed', 'canceled') AND o.stripped = FALSE AND o.finished_at = 0)
    AND NOT EXISTS (SELECT 1 FROM inbox_stored_marks_old AS k JOIN inbox_stored AS o ON o.seq = k.seq
        WHERE o.state = 'processed' AND k.canceled_at >= o.finished_at
           OR o.stripped AND o.finished_at <> COALESCE(k.canceled_at, k.erased_at, 0)
           OR o.state IN ('processed', 'canceled') AND o.erased_at IS NULL AND k.erased_at IS NOT NULL
              AND LENGTH(o.payload) = 0 AND o.metadata = '{}' AND COALESCE(o.ordering_key, o.content_type, o.source) IS NULL)
    AND NOT EXISTS (SELECT 1 FROM inbox_stored_expiries_old AS k JOIN inbox_stored AS o ON o.seq = k.seq
        WHERE o.finished_at IS NULL AND o.expired_leases IS NULL)
    AND NOT EXISTS (SELECT o.lease_token FROM outbox_messages_marks_old AS k JOIN outbox_messages AS o ON o.seq = k.seq
        WHERE o.state = 'forwarded' AND (k.canceled_at >= o.finished_at
           OR o.erased_at IS NULL AND (k.erased_at >= o.finished_at OR o.attempt = 0 AND k.erased_at >= o.due_at)))
    AND NOT EXISTS (SELECT 1 FROM outbox_messages_unclassified_old AS k JOIN outbox_messages AS o ON o.seq = k.seq
        WHERE k.failures <= o.rejections AND o.unclassified <> k.failures)
    AND NOT EXISTS (SELECT 1 FROM outbox_messages_errors_old AS k JOIN outbox_messages AS o ON o.seq = k.seq
        WHERE o.finished_at IS NULL AND o.rejections = 0 AND o.attempt >= k.attempt AND o.outage_error IS NULL)
    AND NOT EXISTS (SELECT 1 FROM inbox_schema_pause_ends_old AS e JOIN inbox_schema_pauses AS p ON e.box = p.box AND e.name = p.name
        WHERE e.paused_at = p.paused_at AND p.ends_at IS NULL)
    AND NOT EXISTS (SELECT 1 FROM inbox_schema_reports_old AS k JOIN inbox_schema_routers AS r ON r.id = k.id
        WHERE r.forwards <> k.forwards OR r.standalone <> k.standalone OR r.timeouts <> k.timeouts);

DROP TABLE inbox_stored_marks_old;
DROP TABLE inbox_stored_expiries_old;
DROP TABLE outbox_messages_marks_old;
DROP TABLE outbox_messages_unclassified_old;
DROP TABLE outbox_messages_errors_old;
DROP TABLE inbox_schema_pause_ends_old;
DROP TABLE inbox_schema_reports_old;

CREATE INDEX inbox_stored_finished ON inbox_stored (state, stripped, finished_at, seq) WHERE finished_at IS NOT NULL;
CREATE INDEX outbox_messages_finished ON outbox_messages (state, finished_at, seq) WHERE finished_at IS NOT NULL;

CREATE INDEX inbox_stored_lapsed ON inbox_stored (seq) WHERE expired_leases IS NOT NULL;
CREATE INDEX outbox_messages_outage ON outbox_messages (seq) WHERE outage_error IS NOT NULL;

CREATE TABLE inbox_schema_result (
    complete INTEGER CONSTRAINT "a statement of migration 11 has failed, so the migration was rolled back" CHECK (complete));

INSERT OR ROLLBACK INTO inbox_schema_result
SELECT EXISTS (SELECT 1 FROM inbox_schema WHERE version = 2);

DROP TABLE inbox_schema_result;

RELEASE watermill_conversion;

-- +goose Down

SAVEPOINT watermill_conversion;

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
WHERE (state = 'canceled' OR stripped) AND seq IN (SELECT seq FROM inbox_stored_marks);

UPDATE outbox_messages SET state = 'forwarded' WHERE state = 'canceled' AND seq IN (SELECT seq FROM outbox_messages_marks);

UPDATE inbox_schema SET version = 1
WHERE NOT EXISTS (SELECT 1 FROM outbox_messages
        WHERE (state = 'canceled' OR erased_at IS NOT NULL) AND seq NOT IN (SELECT seq FROM outbox_messages_marks)
           OR unclassified > 0 AND seq NOT IN (SELECT seq FROM outbox_messages_unclassified)
           OR outage_error IS NOT NULL AND seq NOT IN (SELECT seq FROM outbox_messages_errors))
    AND NOT EXISTS (SELECT 1 FROM inbox_stored
        WHERE (state = 'canceled' OR erased_at IS NOT NULL OR stripped) AND seq NOT IN (SELECT seq FROM inbox_stored_marks)
           OR expired_leases IS NOT NULL AND seq NOT IN (SELECT seq FROM inbox_stored_expiries))
    AND NOT EXISTS (SELECT 1 FROM inbox_schema_pauses
        WHERE ends_at IS NOT NULL AND (box, name) NOT IN (SELECT box, name FROM inbox_schema_pause_ends))
    AND NOT EXISTS (SELECT 1 FROM inbox_schema_routers WHERE id NOT IN (SELECT id FROM inbox_schema_reports))
    AND NOT EXISTS (SELECT 1 FROM inbox_stored WHERE state = 'canceled' OR stripped AND finished_at <> 0)
    AND NOT EXISTS (SELECT 1 FROM outbox_messages WHERE state = 'canceled');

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

CREATE TABLE inbox_schema_result (
    complete INTEGER CONSTRAINT "a statement of migration 11 has failed, so the migration was rolled back" CHECK (complete));

INSERT OR ROLLBACK INTO inbox_schema_result
SELECT EXISTS (SELECT 1 FROM inbox_schema WHERE version = 1) AND NOT EXISTS (
    SELECT 1 FROM sqlite_schema AS t, pragma_table_info(t.name) AS c
    WHERE t.name IN (trim('inbox_stored', '"'), trim('outbox_messages', '"'), trim('inbox_schema_pauses', '"'), trim('inbox_schema_routers', '"'))
      AND (t.sql GLOB '*''canceled'', ''dead'')*' OR c.name IN (
          'lease_token', 'erased_at', 'stripped', 'expired_leases', 'first_expired_at', 'last_expired_at', 'unclassified',
          'outage_error', 'outage_since', 'outage_seen_at', 'ends_at', 'forwards', 'standalone', 'timeouts')));

DROP TABLE inbox_schema_result;

RELEASE watermill_conversion;
