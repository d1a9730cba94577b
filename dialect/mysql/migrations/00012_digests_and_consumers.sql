-- This migration is compatible. The PostgreSQL file describes the table and the columns.
--
-- Each statement commits separately. After an interruption, run either section from its start, on one connection.
-- MySQL has no conditional ALTER TABLE, so each is chosen as a string, and then prepared.

-- +goose Up

-- Other sessions queue behind a statement that waits for a table's lock, so the wait is short.
SET @watermill_safe_updates = @@sql_safe_updates, @watermill_lock_wait = @@lock_wait_timeout;
SET SESSION sql_safe_updates = 0, SESSION lock_wait_timeout = 2;

SET @watermill_present = EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = IF('inbox_failures' LIKE '%.%', REPLACE(SUBSTRING_INDEX('inbox_failures', '.', 1), '`', ''), DATABASE())
      AND table_name = REPLACE(SUBSTRING_INDEX('inbox_failures', '.', -1), '`', '') AND column_name = 'must_run');

SET @watermill_step = IF(NOT @watermill_present, 'ALTER TABLE inbox_failures ADD must_run BOOLEAN NOT NULL DEFAULT TRUE', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

SET @watermill_present = EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = IF('inbox_messages' LIKE '%.%', REPLACE(SUBSTRING_INDEX('inbox_messages', '.', 1), '`', ''), DATABASE())
      AND table_name = REPLACE(SUBSTRING_INDEX('inbox_messages', '.', -1), '`', '') AND column_name = 'digest');

SET @watermill_step = IF(NOT @watermill_present, 'ALTER TABLE inbox_messages ADD digest BIGINT', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

SET @watermill_present = EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = IF('inbox_stored' LIKE '%.%', REPLACE(SUBSTRING_INDEX('inbox_stored', '.', 1), '`', ''), DATABASE())
      AND table_name = REPLACE(SUBSTRING_INDEX('inbox_stored', '.', -1), '`', '') AND column_name = 'digest');

SET @watermill_step = IF(NOT @watermill_present, 'ALTER TABLE inbox_stored ADD digest BIGINT, ADD must_run BOOLEAN NOT NULL DEFAULT FALSE', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

SET @watermill_present = EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = IF('outbox_messages_recurring' LIKE '%.%', REPLACE(SUBSTRING_INDEX('outbox_messages_recurring', '.', 1), '`', ''), DATABASE())
      AND table_name = REPLACE(SUBSTRING_INDEX('outbox_messages_recurring', '.', -1), '`', '') AND column_name = 'metadata_hash');

SET @watermill_step = IF(NOT @watermill_present, 'ALTER TABLE outbox_messages_recurring ADD metadata_hash VARBINARY(32), ADD new_service BOOLEAN NOT NULL DEFAULT FALSE, ADD program VARBINARY(1024) NOT NULL DEFAULT ''''', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

UPDATE inbox_stored SET must_run = TRUE WHERE last_error IS NOT NULL AND state IN ('accepted', 'leased', 'dead') AND NOT must_run;
COMMIT;

-- The table comes last, so that it shows a complete migration.
-- Times are in microseconds since the Unix epoch.
CREATE TABLE IF NOT EXISTS inbox_schema_consumers (
    consumer    VARBINARY(255)  NOT NULL,
    topic       VARBINARY(1024) NOT NULL,
    program     VARBINARY(1024) NOT NULL,
    router_name BLOB            NOT NULL,
    at_start    BOOLEAN         NOT NULL,
    retention   BIGINT          NOT NULL,
    seen_at     BIGINT          NOT NULL,
    PRIMARY KEY (consumer, topic, program)
) ENGINE=InnoDB;

DEALLOCATE PREPARE watermill_step;
SET SESSION sql_safe_updates = @watermill_safe_updates, SESSION lock_wait_timeout = @watermill_lock_wait;

-- +goose Down
SET @watermill_safe_updates = @@sql_safe_updates, @watermill_lock_wait = @@lock_wait_timeout;
SET SESSION sql_safe_updates = 0, SESSION lock_wait_timeout = 2;

DROP TABLE IF EXISTS inbox_schema_consumers;

SET @watermill_present = EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = IF('outbox_messages_recurring' LIKE '%.%', REPLACE(SUBSTRING_INDEX('outbox_messages_recurring', '.', 1), '`', ''), DATABASE())
      AND table_name = REPLACE(SUBSTRING_INDEX('outbox_messages_recurring', '.', -1), '`', '') AND column_name = 'metadata_hash');

-- FORCE rebuilds this small table. MariaDB would otherwise only hide the columns, which still count toward the row size.
SET @watermill_step = IF(@watermill_present, 'ALTER TABLE outbox_messages_recurring DROP metadata_hash, DROP new_service, DROP program, FORCE', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

SET @watermill_present = EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = IF('inbox_stored' LIKE '%.%', REPLACE(SUBSTRING_INDEX('inbox_stored', '.', 1), '`', ''), DATABASE())
      AND table_name = REPLACE(SUBSTRING_INDEX('inbox_stored', '.', -1), '`', '') AND column_name = 'digest');

SET @watermill_step = IF(@watermill_present, 'ALTER TABLE inbox_stored DROP digest, DROP must_run', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

SET @watermill_present = EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = IF('inbox_messages' LIKE '%.%', REPLACE(SUBSTRING_INDEX('inbox_messages', '.', 1), '`', ''), DATABASE())
      AND table_name = REPLACE(SUBSTRING_INDEX('inbox_messages', '.', -1), '`', '') AND column_name = 'digest');

SET @watermill_step = IF(@watermill_present, 'ALTER TABLE inbox_messages DROP digest', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

SET @watermill_present = EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = IF('inbox_failures' LIKE '%.%', REPLACE(SUBSTRING_INDEX('inbox_failures', '.', 1), '`', ''), DATABASE())
      AND table_name = REPLACE(SUBSTRING_INDEX('inbox_failures', '.', -1), '`', '') AND column_name = 'must_run');

SET @watermill_step = IF(@watermill_present, 'ALTER TABLE inbox_failures DROP must_run', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

DEALLOCATE PREPARE watermill_step;
SET SESSION sql_safe_updates = @watermill_safe_updates, SESSION lock_wait_timeout = @watermill_lock_wait;
