-- This migration is incompatible: stop every process that uses the tables first. The PostgreSQL file describes the
-- columns.
--
-- Each statement commits separately. After an interruption, run either section from its start, on one connection.
-- Until a section is complete, the schema version is 0, on which no release starts. MySQL has no conditional
-- ALTER TABLE, so a statement that must not run twice is chosen as a string, and then prepared. So is one that
-- discards facts: it runs only if they have been copied, because a client may continue after an error.

-- +goose Up

-- Other sessions queue behind a statement that waits for a table's lock, so the wait is short.
SET @watermill_safe_updates = @@sql_safe_updates, @watermill_lock_wait = @@lock_wait_timeout /*M! , @watermill_time = @@max_statement_time */;
SET SESSION sql_safe_updates = 0, SESSION lock_wait_timeout = 2 /*M! , SESSION max_statement_time = 0 */;

UPDATE inbox_schema SET version = 0 WHERE version = 1;
COMMIT;

SET @watermill_converted = EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = IF('outbox_messages' LIKE '%.%', REPLACE(SUBSTRING_INDEX('outbox_messages', '.', 1), '`', ''), DATABASE())
      AND table_name = REPLACE(SUBSTRING_INDEX('outbox_messages', '.', -1), '`', '') AND column_name = 'lease_token');

SET @watermill_step = IF(NOT @watermill_converted, '
    ALTER TABLE outbox_messages
        DROP CONSTRAINT outbox_messages_lease_check,
        DROP CONSTRAINT outbox_messages_finished_check,
        CHANGE receipt lease_token VARBINARY(64),
        MODIFY state ENUM(''pending'', ''leased'', ''forwarded'', ''dead'', ''canceled'') NOT NULL DEFAULT ''pending'',
        ADD erased_at BIGINT,
        ADD unclassified INT NOT NULL DEFAULT 0,
        ADD outage_error TEXT,
        ADD outage_since BIGINT,
        ADD outage_seen_at BIGINT,
        ADD KEY outbox_messages_outage (outage_since),
        ADD CONSTRAINT outbox_messages_state_check CHECK (
            (state = ''leased'') = (lease_token IS NOT NULL)
            AND (state = ''leased'') = (lease_until IS NOT NULL)
            AND (state = ''leased'') = (lease_owner IS NOT NULL)
            AND (state IN (''forwarded'', ''canceled'', ''dead'')) = (finished_at IS NOT NULL))', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

SET @watermill_converted = EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = IF('inbox_stored' LIKE '%.%', REPLACE(SUBSTRING_INDEX('inbox_stored', '.', 1), '`', ''), DATABASE())
      AND table_name = REPLACE(SUBSTRING_INDEX('inbox_stored', '.', -1), '`', '') AND column_name = 'lease_token');

SET @watermill_step = IF(NOT @watermill_converted, '
    ALTER TABLE inbox_stored
        DROP CONSTRAINT inbox_stored_lease_check,
        DROP CONSTRAINT inbox_stored_finished_check,
        CHANGE receipt lease_token VARBINARY(64),
        MODIFY state ENUM(''accepted'', ''leased'', ''processed'', ''dead'', ''canceled'') NOT NULL DEFAULT ''accepted'',
        ADD erased_at BIGINT,
        ADD stripped BOOLEAN NOT NULL DEFAULT FALSE,
        ADD expired_leases INT,
        ADD first_expired_at BIGINT,
        ADD last_expired_at BIGINT,
        DROP KEY inbox_stored_finished,
        ADD KEY inbox_stored_finished (state, stripped, finished_at, seq),
        ADD KEY inbox_stored_lapsed (last_expired_at),
        ADD CONSTRAINT inbox_stored_state_check CHECK (
            (state = ''leased'') = (lease_token IS NOT NULL)
            AND (state = ''leased'') = (lease_until IS NOT NULL)
            AND (state = ''leased'') = (lease_owner IS NOT NULL)
            AND (state IN (''processed'', ''canceled'', ''dead'')) = (finished_at IS NOT NULL))', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

SET @watermill_converted = EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = IF('inbox_schema_pauses' LIKE '%.%', REPLACE(SUBSTRING_INDEX('inbox_schema_pauses', '.', 1), '`', ''), DATABASE())
      AND table_name = REPLACE(SUBSTRING_INDEX('inbox_schema_pauses', '.', -1), '`', '') AND column_name = 'ends_at');

SET @watermill_step = IF(NOT @watermill_converted, '
    ALTER TABLE inbox_schema_pauses ADD ends_at BIGINT', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

SET @watermill_converted = EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = IF('inbox_schema_routers' LIKE '%.%', REPLACE(SUBSTRING_INDEX('inbox_schema_routers', '.', 1), '`', ''), DATABASE())
      AND table_name = REPLACE(SUBSTRING_INDEX('inbox_schema_routers', '.', -1), '`', '') AND column_name = 'forwards');

SET @watermill_step = IF(NOT @watermill_converted, '
    ALTER TABLE inbox_schema_routers
        ADD forwards BOOLEAN NOT NULL DEFAULT FALSE,
        ADD standalone BOOLEAN NOT NULL DEFAULT FALSE,
        ADD timeouts MEDIUMTEXT NOT NULL DEFAULT (''[]'')', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

-- An interrupted run may have converted and dropped the side tables. Empty ones let the updates run again.
CREATE TABLE IF NOT EXISTS inbox_stored_marks (
    seq         BIGINT PRIMARY KEY,
    canceled_at BIGINT,
    erased_at   BIGINT
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

CREATE TABLE IF NOT EXISTS inbox_stored_expiries (
    seq              BIGINT PRIMARY KEY,
    leases           INT    NOT NULL,
    first_expired_at BIGINT NOT NULL,
    last_expired_at  BIGINT NOT NULL
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS outbox_messages_marks (
    seq         BIGINT PRIMARY KEY,
    canceled_at BIGINT,
    erased_at   BIGINT
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

CREATE TABLE IF NOT EXISTS outbox_messages_unclassified (
    seq      BIGINT PRIMARY KEY,
    failures INT    NOT NULL
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

CREATE TABLE IF NOT EXISTS outbox_messages_errors (
    seq             BIGINT PRIMARY KEY,
    attempt         INT    NOT NULL,
    last_error      TEXT   NOT NULL,
    first_failed_at BIGINT NOT NULL,
    last_failed_at  BIGINT NOT NULL
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

CREATE TABLE IF NOT EXISTS inbox_schema_pause_ends (
    box       VARBINARY(6)   NOT NULL,
    name      VARBINARY(255) NOT NULL,
    paused_at BIGINT         NOT NULL,
    ends_at   BIGINT         NOT NULL,
    PRIMARY KEY (box, name)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS inbox_schema_reports (
    id         VARBINARY(32) NOT NULL,
    forwards   BOOLEAN       NOT NULL,
    standalone BOOLEAN       NOT NULL,
    timeouts   MEDIUMTEXT    NOT NULL,
    PRIMARY KEY (id)
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

UPDATE inbox_stored SET stripped = TRUE WHERE state IN ('processed', 'canceled') AND stripped = FALSE AND finished_at = 0;

UPDATE inbox_stored_marks AS k STRAIGHT_JOIN inbox_stored AS o ON o.seq = k.seq
SET o.erased_at = k.erased_at
WHERE o.state IN ('processed', 'canceled')
  AND LENGTH(o.payload) = 0 AND o.metadata = '{}' AND COALESCE(o.ordering_key, o.content_type, o.source) IS NULL;

UPDATE inbox_stored_marks AS k STRAIGHT_JOIN inbox_stored AS o ON o.seq = k.seq
SET o.state = 'canceled' WHERE o.state = 'processed' AND k.canceled_at >= o.finished_at;

UPDATE inbox_stored_marks AS k STRAIGHT_JOIN inbox_stored AS o ON o.seq = k.seq
SET o.finished_at = COALESCE(k.canceled_at, k.erased_at, 0) WHERE o.stripped;

UPDATE inbox_stored_expiries AS k STRAIGHT_JOIN inbox_stored AS o ON o.seq = k.seq
SET o.expired_leases = k.leases, o.first_expired_at = k.first_expired_at, o.last_expired_at = k.last_expired_at
WHERE o.finished_at IS NULL;

UPDATE outbox_messages_marks AS k STRAIGHT_JOIN outbox_messages AS o ON o.seq = k.seq
SET o.state = IF(k.canceled_at >= o.finished_at, 'canceled', o.state),
    o.erased_at = IF(k.erased_at >= o.finished_at OR o.attempt = 0 AND k.erased_at >= o.due_at, k.erased_at, NULL)
WHERE o.state = 'forwarded';

UPDATE outbox_messages_unclassified AS k STRAIGHT_JOIN outbox_messages AS o ON o.seq = k.seq
SET o.unclassified = k.failures WHERE k.failures <= o.rejections;

UPDATE outbox_messages_errors AS k STRAIGHT_JOIN outbox_messages AS o ON o.seq = k.seq
SET o.outage_error = k.last_error, o.outage_since = k.first_failed_at, o.outage_seen_at = k.last_failed_at
WHERE o.finished_at IS NULL AND o.rejections = 0 AND o.attempt >= k.attempt;

UPDATE inbox_schema_pauses AS p JOIN inbox_schema_pause_ends AS e ON e.box = p.box AND e.name = p.name AND e.paused_at = p.paused_at
SET p.ends_at = e.ends_at;

UPDATE inbox_schema_routers AS r JOIN inbox_schema_reports AS k ON k.id = r.id
SET r.forwards = k.forwards, r.standalone = k.standalone, r.timeouts = k.timeouts;

-- The first value remains if the second statement fails, as it does if a column is missing.
SET @watermill_copied = FALSE;
SET @watermill_copied = NOT EXISTS (SELECT o.lease_token FROM inbox_stored AS o WHERE o.state IN ('processed', 'canceled') AND o.stripped = FALSE AND o.finished_at = 0)
    AND NOT EXISTS (SELECT 1 FROM inbox_stored_marks AS k JOIN inbox_stored AS o ON o.seq = k.seq
        WHERE o.state = 'processed' AND k.canceled_at >= o.finished_at
           OR o.stripped AND o.finished_at <> COALESCE(k.canceled_at, k.erased_at, 0)
           OR o.state IN ('processed', 'canceled') AND o.erased_at IS NULL AND k.erased_at IS NOT NULL
              AND LENGTH(o.payload) = 0 AND o.metadata = '{}' AND COALESCE(o.ordering_key, o.content_type, o.source) IS NULL)
    AND NOT EXISTS (SELECT 1 FROM inbox_stored_expiries AS k JOIN inbox_stored AS o ON o.seq = k.seq
        WHERE o.finished_at IS NULL AND o.expired_leases IS NULL)
    AND NOT EXISTS (SELECT o.lease_token FROM outbox_messages_marks AS k JOIN outbox_messages AS o ON o.seq = k.seq
        WHERE o.state = 'forwarded' AND (k.canceled_at >= o.finished_at
           OR o.erased_at IS NULL AND (k.erased_at >= o.finished_at OR o.attempt = 0 AND k.erased_at >= o.due_at)))
    AND NOT EXISTS (SELECT 1 FROM outbox_messages_unclassified AS k JOIN outbox_messages AS o ON o.seq = k.seq
        WHERE k.failures <= o.rejections AND o.unclassified <> k.failures)
    AND NOT EXISTS (SELECT 1 FROM outbox_messages_errors AS k JOIN outbox_messages AS o ON o.seq = k.seq
        WHERE o.finished_at IS NULL AND o.rejections = 0 AND o.attempt >= k.attempt AND o.outage_error IS NULL)
    AND NOT EXISTS (SELECT 1 FROM inbox_schema_pause_ends AS e JOIN inbox_schema_pauses AS p ON e.box = p.box AND e.name = p.name
        WHERE e.paused_at = p.paused_at AND p.ends_at IS NULL)
    AND NOT EXISTS (SELECT 1 FROM inbox_schema_reports AS k JOIN inbox_schema_routers AS r ON r.id = k.id
        WHERE r.forwards <> k.forwards OR r.standalone <> k.standalone OR r.timeouts <> k.timeouts);

SET @watermill_step = IF(@watermill_copied, '
    DROP TABLE IF EXISTS inbox_stored_marks, inbox_stored_expiries, outbox_messages_marks, outbox_messages_unclassified, outbox_messages_errors,
        inbox_schema_pause_ends, inbox_schema_reports', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

DEALLOCATE PREPARE watermill_step;
SET SESSION sql_safe_updates = @watermill_safe_updates, SESSION lock_wait_timeout = @watermill_lock_wait /*M! , SESSION max_statement_time = @watermill_time */;

UPDATE inbox_schema SET version = 2 WHERE version = 0 AND @watermill_copied AND NOT EXISTS (SELECT 1 FROM information_schema.tables
    WHERE table_schema = IF('inbox_schema' LIKE '%.%', REPLACE(SUBSTRING_INDEX('inbox_schema', '.', 1), '`', ''), DATABASE())
      AND table_name = REPLACE(SUBSTRING_INDEX('inbox_schema_reports', '.', -1), '`', ''));
COMMIT;

-- +goose Down

SET @watermill_safe_updates = @@sql_safe_updates, @watermill_lock_wait = @@lock_wait_timeout /*M! , @watermill_time = @@max_statement_time */;
SET SESSION sql_safe_updates = 0, SESSION lock_wait_timeout = 2 /*M! , SESSION max_statement_time = 0 */;

UPDATE inbox_schema SET version = 0 WHERE version = 2;
COMMIT;

CREATE TABLE IF NOT EXISTS inbox_stored_marks (
    seq         BIGINT PRIMARY KEY,
    canceled_at BIGINT,
    erased_at   BIGINT
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

CREATE TABLE IF NOT EXISTS inbox_stored_expiries (
    seq              BIGINT PRIMARY KEY,
    leases           INT    NOT NULL,
    first_expired_at BIGINT NOT NULL,
    last_expired_at  BIGINT NOT NULL
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS outbox_messages_marks (
    seq         BIGINT PRIMARY KEY,
    canceled_at BIGINT,
    erased_at   BIGINT
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

CREATE TABLE IF NOT EXISTS outbox_messages_unclassified (
    seq      BIGINT PRIMARY KEY,
    failures INT    NOT NULL
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

CREATE TABLE IF NOT EXISTS outbox_messages_errors (
    seq             BIGINT PRIMARY KEY,
    attempt         INT    NOT NULL,
    last_error      TEXT   NOT NULL,
    first_failed_at BIGINT NOT NULL,
    last_failed_at  BIGINT NOT NULL
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

CREATE TABLE IF NOT EXISTS inbox_schema_pause_ends (
    box       VARBINARY(6)   NOT NULL,
    name      VARBINARY(255) NOT NULL,
    paused_at BIGINT         NOT NULL,
    ends_at   BIGINT         NOT NULL,
    PRIMARY KEY (box, name)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS inbox_schema_reports (
    id         VARBINARY(32) NOT NULL,
    forwards   BOOLEAN       NOT NULL,
    standalone BOOLEAN       NOT NULL,
    timeouts   MEDIUMTEXT    NOT NULL,
    PRIMARY KEY (id)
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- IGNORE retains the side rows of an interrupted run, which may since have changed the messages' states.
SET @watermill_converted = NOT EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = IF('outbox_messages' LIKE '%.%', REPLACE(SUBSTRING_INDEX('outbox_messages', '.', 1), '`', ''), DATABASE())
      AND table_name = REPLACE(SUBSTRING_INDEX('outbox_messages', '.', -1), '`', '') AND column_name = 'receipt');

SET @watermill_step = IF(@watermill_converted, '
    INSERT IGNORE INTO outbox_messages_marks (seq, canceled_at, erased_at)
    SELECT seq, CASE WHEN state = ''canceled'' THEN finished_at END,
           CASE WHEN erased_at < finished_at AND (attempt > 0 OR erased_at < due_at) THEN finished_at ELSE erased_at END
    FROM outbox_messages WHERE state = ''canceled'' OR erased_at IS NOT NULL', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

SET @watermill_step = IF(@watermill_converted, '
    INSERT IGNORE INTO outbox_messages_unclassified (seq, failures) SELECT seq, unclassified FROM outbox_messages WHERE unclassified > 0', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

SET @watermill_step = IF(@watermill_converted, '
    INSERT IGNORE INTO outbox_messages_errors (seq, attempt, last_error, first_failed_at, last_failed_at)
    SELECT seq, CASE WHEN state = ''leased'' THEN attempt - 1 ELSE attempt END, outage_error, outage_since, outage_seen_at
    FROM outbox_messages WHERE outage_error IS NOT NULL', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

SET @watermill_copied = FALSE;
SET @watermill_step = IF(@watermill_converted, '
    SET @watermill_copied = NOT EXISTS (SELECT 1 FROM outbox_messages
        WHERE (state = ''canceled'' OR erased_at IS NOT NULL) AND seq NOT IN (SELECT seq FROM outbox_messages_marks)
           OR unclassified > 0 AND seq NOT IN (SELECT seq FROM outbox_messages_unclassified)
           OR outage_error IS NOT NULL AND seq NOT IN (SELECT seq FROM outbox_messages_errors))', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

SET @watermill_step = IF(@watermill_copied, '
    UPDATE outbox_messages SET state = ''forwarded'' WHERE state = ''canceled''', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

SET @watermill_step = IF(@watermill_copied, '
    ALTER TABLE outbox_messages
        DROP CONSTRAINT outbox_messages_state_check,
        CHANGE lease_token receipt VARBINARY(64),
        MODIFY state ENUM(''pending'', ''leased'', ''forwarded'', ''dead'') NOT NULL DEFAULT ''pending'',
        DROP KEY outbox_messages_outage,
        DROP erased_at, DROP unclassified, DROP outage_error, DROP outage_since, DROP outage_seen_at,
        ADD CONSTRAINT outbox_messages_lease_check CHECK (
            (state = ''leased'') = (receipt IS NOT NULL)
            AND (state = ''leased'') = (lease_until IS NOT NULL)
            AND (state = ''leased'') = (lease_owner IS NOT NULL)),
        ADD CONSTRAINT outbox_messages_finished_check CHECK ((state IN (''forwarded'', ''dead'')) = (finished_at IS NOT NULL))', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

SET @watermill_converted = NOT EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = IF('inbox_stored' LIKE '%.%', REPLACE(SUBSTRING_INDEX('inbox_stored', '.', 1), '`', ''), DATABASE())
      AND table_name = REPLACE(SUBSTRING_INDEX('inbox_stored', '.', -1), '`', '') AND column_name = 'receipt');

SET @watermill_step = IF(@watermill_converted, '
    INSERT IGNORE INTO inbox_stored_marks (seq, canceled_at, erased_at)
    SELECT seq, CASE WHEN state = ''canceled'' THEN finished_at END, erased_at
    FROM inbox_stored WHERE state = ''canceled'' OR erased_at IS NOT NULL OR stripped', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

SET @watermill_step = IF(@watermill_converted, '
    INSERT IGNORE INTO inbox_stored_expiries (seq, leases, first_expired_at, last_expired_at)
    SELECT seq, expired_leases, first_expired_at, last_expired_at FROM inbox_stored WHERE expired_leases IS NOT NULL', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

SET @watermill_copied = FALSE;
SET @watermill_step = IF(@watermill_converted, '
    SET @watermill_copied = NOT EXISTS (SELECT 1 FROM inbox_stored
        WHERE (state = ''canceled'' OR erased_at IS NOT NULL OR stripped) AND seq NOT IN (SELECT seq FROM inbox_stored_marks)
           OR expired_leases IS NOT NULL AND seq NOT IN (SELECT seq FROM inbox_stored_expiries))', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

SET @watermill_step = IF(@watermill_copied, '
    UPDATE inbox_stored SET state = ''processed'', finished_at = CASE WHEN stripped THEN 0 ELSE finished_at END
    WHERE state = ''canceled'' OR stripped', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

SET @watermill_step = IF(@watermill_copied, '
    SET @watermill_copied = NOT EXISTS (SELECT 1 FROM inbox_stored WHERE state = ''canceled'' OR stripped AND finished_at <> 0)', 'DO 0');
SET @watermill_copied = FALSE;
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

SET @watermill_step = IF(@watermill_copied, '
    ALTER TABLE inbox_stored
        DROP CONSTRAINT inbox_stored_state_check,
        CHANGE lease_token receipt VARBINARY(64),
        MODIFY state ENUM(''accepted'', ''leased'', ''processed'', ''dead'') NOT NULL DEFAULT ''accepted'',
        DROP KEY inbox_stored_lapsed,
        DROP KEY inbox_stored_finished,
        ADD KEY inbox_stored_finished (state, finished_at, seq),
        DROP erased_at, DROP stripped, DROP expired_leases, DROP first_expired_at, DROP last_expired_at,
        ADD CONSTRAINT inbox_stored_lease_check CHECK (
            (state = ''leased'') = (receipt IS NOT NULL)
            AND (state = ''leased'') = (lease_until IS NOT NULL)
            AND (state = ''leased'') = (lease_owner IS NOT NULL)),
        ADD CONSTRAINT inbox_stored_finished_check CHECK ((state IN (''processed'', ''dead'')) = (finished_at IS NOT NULL))', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

SET @watermill_converted = EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = IF('inbox_schema_pauses' LIKE '%.%', REPLACE(SUBSTRING_INDEX('inbox_schema_pauses', '.', 1), '`', ''), DATABASE())
      AND table_name = REPLACE(SUBSTRING_INDEX('inbox_schema_pauses', '.', -1), '`', '') AND column_name = 'ends_at');

SET @watermill_step = IF(@watermill_converted, '
    INSERT IGNORE INTO inbox_schema_pause_ends (box, name, paused_at, ends_at)
    SELECT box, name, paused_at, ends_at FROM inbox_schema_pauses WHERE ends_at IS NOT NULL', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

SET @watermill_copied = FALSE;
SET @watermill_step = IF(@watermill_converted, '
    SET @watermill_copied = NOT EXISTS (SELECT 1 FROM inbox_schema_pauses
        WHERE ends_at IS NOT NULL AND (box, name) NOT IN (SELECT box, name FROM inbox_schema_pause_ends))', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

SET @watermill_step = IF(@watermill_copied, '
    ALTER TABLE inbox_schema_pauses DROP ends_at', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

SET @watermill_converted = EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = IF('inbox_schema_routers' LIKE '%.%', REPLACE(SUBSTRING_INDEX('inbox_schema_routers', '.', 1), '`', ''), DATABASE())
      AND table_name = REPLACE(SUBSTRING_INDEX('inbox_schema_routers', '.', -1), '`', '') AND column_name = 'forwards');

SET @watermill_step = IF(@watermill_converted, '
    INSERT IGNORE INTO inbox_schema_reports (id, forwards, standalone, timeouts) SELECT id, forwards, standalone, timeouts FROM inbox_schema_routers', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

SET @watermill_copied = FALSE;
SET @watermill_step = IF(@watermill_converted, '
    SET @watermill_copied = NOT EXISTS (SELECT 1 FROM inbox_schema_routers WHERE id NOT IN (SELECT id FROM inbox_schema_reports))', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

SET @watermill_step = IF(@watermill_copied, '
    ALTER TABLE inbox_schema_routers DROP forwards, DROP standalone, DROP timeouts', 'DO 0');
PREPARE watermill_step FROM @watermill_step;
EXECUTE watermill_step;

DEALLOCATE PREPARE watermill_step;
SET SESSION sql_safe_updates = @watermill_safe_updates, SESSION lock_wait_timeout = @watermill_lock_wait /*M! , SESSION max_statement_time = @watermill_time */;

UPDATE inbox_schema SET version = 1 WHERE version = 0 AND NOT EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = IF('inbox_schema' LIKE '%.%', REPLACE(SUBSTRING_INDEX('inbox_schema', '.', 1), '`', ''), DATABASE())
      AND column_name IN ('lease_token', 'ends_at', 'forwards') AND table_name IN (
          REPLACE(SUBSTRING_INDEX('outbox_messages', '.', -1), '`', ''), REPLACE(SUBSTRING_INDEX('inbox_stored', '.', -1), '`', ''),
          REPLACE(SUBSTRING_INDEX('inbox_schema_pauses', '.', -1), '`', ''), REPLACE(SUBSTRING_INDEX('inbox_schema_routers', '.', -1), '`', '')));
COMMIT;
