-- This migration is compatible. The PostgreSQL file describes the column.
--
-- After an interruption, run either section from its start, on one connection.
-- MySQL has no conditional ALTER TABLE, so the statement is chosen as a string, and then prepared.

-- +goose Up

-- Other sessions queue behind a statement that waits for a table's lock, so the wait is short.
SET @watermill_lock_wait = @@lock_wait_timeout;
SET SESSION lock_wait_timeout = 2;

SET @watermill_present = EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = IF('inbox_schema_consumers' LIKE '%.%', REPLACE(SUBSTRING_INDEX('inbox_schema_consumers', '.', 1), '`', ''), DATABASE())
      AND table_name = REPLACE(SUBSTRING_INDEX('inbox_schema_consumers', '.', -1), '`', '') AND column_name = 'details');

SET @watermill_step = IF(NOT @watermill_present, 'ALTER TABLE inbox_schema_consumers ADD details MEDIUMBLOB', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

DEALLOCATE PREPARE watermill_step;
SET SESSION lock_wait_timeout = @watermill_lock_wait;

-- +goose Down
SET @watermill_lock_wait = @@lock_wait_timeout;
SET SESSION lock_wait_timeout = 2;

SET @watermill_present = EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = IF('inbox_schema_consumers' LIKE '%.%', REPLACE(SUBSTRING_INDEX('inbox_schema_consumers', '.', 1), '`', ''), DATABASE())
      AND table_name = REPLACE(SUBSTRING_INDEX('inbox_schema_consumers', '.', -1), '`', '') AND column_name = 'details');

SET @watermill_step = IF(@watermill_present, 'ALTER TABLE inbox_schema_consumers DROP details', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

DEALLOCATE PREPARE watermill_step;
SET SESSION lock_wait_timeout = @watermill_lock_wait;
