-- This migration is incompatible: stop every process that uses the tables first. The PostgreSQL file describes the
-- columns.

-- +goose Up

-- ALTER TABLE cannot change a CHECK. For a change that every row already satisfies, SQLite's manual describes this
-- edit of the schema: https://www.sqlite.org/lang_altertable.html#otheralter. Unlike a copy of the tables, it keeps
-- the indexes, triggers and columns that the application has added.
PRAGMA writable_schema = ON;

UPDATE sqlite_schema SET sql = replace(sql, '''processed'', ''dead'')', '''processed'', ''canceled'', ''dead'')')
WHERE type = 'table' AND name = trim('inbox_stored', '"');

UPDATE sqlite_schema SET sql = replace(sql, '''forwarded'', ''dead'')', '''forwarded'', ''canceled'', ''dead'')')
WHERE type = 'table' AND name = trim('outbox_messages', '"');

PRAGMA writable_schema = RESET;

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

UPDATE inbox_schema SET version = 2;

-- +goose Down
SELECT 1;
