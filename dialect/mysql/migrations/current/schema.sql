-- The current schema, for MySQL and MariaDB. migrate.Up creates it in a new database. It equals the result of the
-- numbered migrations, including the order of columns and indexes. ../optional/throttle.sql adds the throttle.
--
-- Each statement commits separately. After an interruption, the numbered migrations complete the schema. They skip a
-- table that exists, so one statement must create each table with all of its indexes.
--
-- The PostgreSQL file describes the columns. IDs and keys are VARBINARY, which compares byte by byte on every server.
-- Times are microseconds since the Unix epoch, so the connection's time zone does not matter. Identities are primary
-- keys, because the server also locks the gap beside a row of a secondary unique index, which blocks other messages.

-- The deduplication records: one row for each message that a consumer has taken. The states are p processed, a accepted
-- (inbox_stored has the message), and l leased (handled outside a transaction).
--
-- A message with an idempotency key has a second row, in the state k. Its message_id is 0x00, the tenant, 0x00 and the
-- key, and its owner is the message's ID. A consumer's name has at most 255 bytes, and that of its retry queue 25 more.
CREATE TABLE inbox_messages (
    recorded_at     BIGINT         NOT NULL DEFAULT (TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))),
    state           CHAR(1)        CHARACTER SET ascii COLLATE ascii_bin NOT NULL DEFAULT 'p',
    consumer        VARBINARY(280) NOT NULL,
    message_id      VARBINARY(512) NOT NULL,
    tenant_id       VARBINARY(255) NOT NULL DEFAULT '',
    idempotency_key VARBINARY(255),
    receipt         VARBINARY(64),
    lease_until     BIGINT,
    owner           VARBINARY(255),
    digest          BIGINT,
    had_success     BOOLEAN,
    hook_skipped    BOOLEAN,
    PRIMARY KEY (consumer, message_id),
    KEY inbox_messages_age (state, recorded_at),
    CONSTRAINT inbox_messages_lease_check CHECK ((state = 'l') = (receipt IS NOT NULL) AND (state = 'l') = (lease_until IS NOT NULL)),
    CONSTRAINT inbox_messages_owner_check CHECK ((state = 'k') = (owner IS NOT NULL))
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- Whole inbox messages: those that were accepted, wait for a retry, or are dead. lane is the ordering key while the
-- message is unfinished. The primary key of inbox_messages ensures that a consumer has each message once.
CREATE TABLE inbox_stored (
    seq              BIGINT          NOT NULL,
    consumer         VARBINARY(280)  NOT NULL,
    topic            VARBINARY(1024) NOT NULL,
    message_id       VARBINARY(255)  NOT NULL,
    tenant_id        VARBINARY(255)  NOT NULL DEFAULT '',
    idempotency_key  VARBINARY(255),
    ordering_key     VARBINARY(255),
    payload          LONGBLOB        NOT NULL,
    metadata         LONGTEXT        NOT NULL,
    content_type     VARBINARY(255),
    source           VARBINARY(255),
    occurred_at      BIGINT,
    due_at           BIGINT          NOT NULL DEFAULT (TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))),
    state            ENUM('accepted', 'leased', 'processed', 'dead', 'canceled') NOT NULL DEFAULT 'accepted',
    attempt          INT             NOT NULL DEFAULT 0,
    rejections       INT             NOT NULL DEFAULT 0,
    lease_owner      VARBINARY(255),
    lease_token      VARBINARY(64),
    lease_until      BIGINT,
    last_error       TEXT,
    finished_at      BIGINT,
    lane             VARBINARY(255),
    erased_at        BIGINT,
    stripped         BOOLEAN         NOT NULL DEFAULT FALSE,
    expired_leases   INT,
    first_expired_at BIGINT,
    last_expired_at  BIGINT,
    digest           BIGINT,
    must_run         BOOLEAN         NOT NULL DEFAULT FALSE,
    PRIMARY KEY (seq),
    KEY inbox_stored_id (consumer, message_id),
    KEY inbox_stored_due (consumer, state, ordering_key, due_at, seq),
    KEY inbox_stored_order (consumer, lane, seq),
    KEY inbox_stored_failed (consumer, state, last_error(1)),
    KEY inbox_stored_failed_key (idempotency_key, state),
    KEY inbox_stored_listed (consumer, state, seq),
    KEY inbox_stored_time (consumer, state, due_at, seq),
    KEY inbox_stored_finished (state, stripped, finished_at, seq),
    KEY inbox_stored_lapsed (last_expired_at),
    CONSTRAINT inbox_stored_lane_check CHECK (lane <=> IF(finished_at IS NULL, ordering_key, NULL)),
    CONSTRAINT inbox_stored_dead_check CHECK (state <> 'dead' OR last_error IS NOT NULL),
    CONSTRAINT inbox_stored_state_check CHECK (
        (state = 'leased') = (lease_token IS NOT NULL)
        AND (state = 'leased') = (lease_until IS NOT NULL)
        AND (state = 'leased') = (lease_owner IS NOT NULL)
        AND (state IN ('processed', 'canceled', 'dead')) = (finished_at IS NOT NULL))
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- The failed deliveries of each message.
CREATE TABLE inbox_failures (
    consumer        VARBINARY(255)  NOT NULL,
    message_id      VARBINARY(255)  NOT NULL,
    topic           VARBINARY(1024) NOT NULL,
    attempts        INT             NOT NULL,
    last_error      TEXT            NOT NULL,
    first_failed_at BIGINT          NOT NULL DEFAULT (TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))),
    last_failed_at  BIGINT          NOT NULL DEFAULT (TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))),
    must_run        BOOLEAN         NOT NULL DEFAULT TRUE,
    had_success     BOOLEAN         NOT NULL DEFAULT FALSE,
    PRIMARY KEY (consumer, message_id),
    KEY inbox_failures_age (last_failed_at),
    CONSTRAINT inbox_failures_attempts_check CHECK (attempts > 0)
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- A delivery of the row seq of inbox_stored that is still running after HandleTimeout.
CREATE TABLE inbox_stored_overruns (
    id         VARBINARY(32)   NOT NULL,
    consumer   VARBINARY(1024) NOT NULL,
    seq        BIGINT          NOT NULL,
    started_at BIGINT          NOT NULL,
    seen_at    BIGINT          NOT NULL,
    PRIMARY KEY (id)
) ENGINE=InnoDB;

-- Messages that wait to be published, and those that are finished. lane is as in inbox_stored.
CREATE TABLE outbox_messages (
    seq             BIGINT         NOT NULL,
    topic           VARBINARY(255) NOT NULL,
    message_id      VARBINARY(255) NOT NULL,
    tenant_id       VARBINARY(255) NOT NULL DEFAULT '',
    idempotency_key VARBINARY(255),
    ordering_key    VARBINARY(255),
    payload         LONGBLOB       NOT NULL,
    metadata        LONGTEXT       NOT NULL,
    content_type    VARBINARY(255),
    source          VARBINARY(255),
    occurred_at     BIGINT,
    due_at          BIGINT         NOT NULL DEFAULT (TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))),
    state           ENUM('pending', 'leased', 'forwarded', 'dead', 'canceled') NOT NULL DEFAULT 'pending',
    attempt         INT            NOT NULL DEFAULT 0,
    rejections      INT            NOT NULL DEFAULT 0,
    lease_owner     VARBINARY(255),
    lease_token     VARBINARY(64),
    lease_until     BIGINT,
    last_error      TEXT,
    finished_at     BIGINT,
    lane            VARBINARY(255),
    erased_at       BIGINT,
    unclassified    INT            NOT NULL DEFAULT 0,
    outage_error    TEXT,
    outage_since    BIGINT,
    outage_seen_at  BIGINT,
    PRIMARY KEY (seq),
    KEY outbox_messages_due (state, ordering_key, due_at, seq),
    KEY outbox_messages_order (lane, seq),
    KEY outbox_messages_finished (state, finished_at, seq),
    KEY outbox_messages_listed (state, seq),
    KEY outbox_messages_time (state, due_at, seq),
    KEY outbox_messages_topic (topic, state, ordering_key, due_at, seq),
    KEY outbox_messages_outage (outage_since),
    CONSTRAINT outbox_messages_lane_check CHECK (lane <=> IF(finished_at IS NULL, ordering_key, NULL)),
    CONSTRAINT outbox_messages_dead_check CHECK (state <> 'dead' OR last_error IS NOT NULL),
    CONSTRAINT outbox_messages_state_check CHECK (
        (state = 'leased') = (lease_token IS NOT NULL)
        AND (state = 'leased') = (lease_until IS NOT NULL)
        AND (state = 'leased') = (lease_owner IS NOT NULL)
        AND (state IN ('forwarded', 'canceled', 'dead')) = (finished_at IS NOT NULL))
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- The identities of the outbox's messages. One is i, the topic, 0x00 and the ID. The other is k, the tenant, 0x00 and
-- the idempotency key.
CREATE TABLE outbox_messages_ids (
    identity VARBINARY(512) NOT NULL PRIMARY KEY,
    seq      BIGINT         NOT NULL
) ENGINE=InnoDB;

-- The sources of seq. Each id reserves 1,048,576 numbers, and the purge deletes old rows. last is the session's previous
-- LAST_INSERT_ID().
CREATE TABLE inbox_stored_numbers (id BIGINT NOT NULL AUTO_INCREMENT PRIMARY KEY, last BIGINT UNSIGNED) ENGINE=InnoDB;
CREATE TABLE outbox_messages_numbers (id BIGINT NOT NULL AUTO_INCREMENT PRIMARY KEY, last BIGINT UNSIGNED) ENGINE=InnoDB;

-- The progress of each recurring message.
CREATE TABLE outbox_messages_schedules (
    name       VARBINARY(255) PRIMARY KEY,
    done_until BIGINT         NOT NULL
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- The definition with which each service last ran a recurring message.
CREATE TABLE outbox_messages_recurring (
    schedule      VARBINARY(255)  NOT NULL,
    name          VARBINARY(255)  NOT NULL,
    cron          TEXT            NOT NULL,
    zone_hash     VARBINARY(32)   NOT NULL,
    topic_hash    VARBINARY(32)   NOT NULL,
    payload_hash  VARBINARY(32)   NOT NULL,
    since         BIGINT,
    metadata_hash VARBINARY(32),
    new_service   BOOLEAN         NOT NULL DEFAULT FALSE,
    program       VARBINARY(1024) NOT NULL DEFAULT '',
    PRIMARY KEY (schedule, name)
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- The paused consumers and outbox topics.
CREATE TABLE inbox_schema_pauses (
    box       VARBINARY(6)   NOT NULL,
    name      VARBINARY(255) NOT NULL,
    paused_at BIGINT         NOT NULL,
    paused_by TEXT           NOT NULL,
    reason    TEXT           NOT NULL,
    ends_at   BIGINT,
    PRIMARY KEY (box, name)
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- Message counts per minute and per hour.
CREATE TABLE inbox_schema_activity (
    box       VARBINARY(6)   NOT NULL,
    name      VARBINARY(255) NOT NULL,
    minutes   INT            NOT NULL,
    minute_at BIGINT         NOT NULL,
    processed BIGINT         NOT NULL,
    failed    BIGINT         NOT NULL,
    dead      BIGINT         NOT NULL,
    active_at BIGINT         NOT NULL,
    PRIMARY KEY (box, minutes, minute_at, name)
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- The errors of each message's last attempts.
CREATE TABLE inbox_schema_attempts (
    box        VARBINARY(6)   NOT NULL,
    name       VARBINARY(255) NOT NULL,
    message_id VARBINARY(255) NOT NULL,
    failed_at  BIGINT         NOT NULL,
    attempt    INT            NOT NULL,
    tenant_id  VARBINARY(255) NOT NULL,
    error_text TEXT           NOT NULL,
    PRIMARY KEY (box, name, message_id, failed_at),
    KEY inbox_schema_attempts_age (failed_at)
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- The last heartbeat of each router or forwarder.
CREATE TABLE inbox_schema_routers (
    id         VARBINARY(32) NOT NULL,
    name       TEXT          NOT NULL,
    host       TEXT          NOT NULL,
    version    TEXT          NOT NULL,
    consumers  MEDIUMTEXT    NOT NULL,
    purge_lag  BIGINT        NOT NULL,
    seen_at    BIGINT        NOT NULL,
    forwards   BOOLEAN       NOT NULL DEFAULT FALSE,
    standalone BOOLEAN       NOT NULL DEFAULT FALSE,
    timeouts   MEDIUMTEXT    NOT NULL DEFAULT ('[]'),
    PRIMARY KEY (id)
) ENGINE=InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- The consumers that routers have registered.
CREATE TABLE inbox_schema_consumers (
    consumer    VARBINARY(255)  NOT NULL,
    topic       VARBINARY(1024) NOT NULL,
    program     VARBINARY(1024) NOT NULL,
    router_name BLOB            NOT NULL,
    at_start    BOOLEAN         NOT NULL,
    retention   BIGINT          NOT NULL,
    seen_at     BIGINT          NOT NULL,
    details     MEDIUMBLOB,
    PRIMARY KEY (consumer, topic, program)
) ENGINE=InnoDB;

-- The schema version. Its row must come last, because migrate.Up commits the last statement with the migration history.
CREATE TABLE inbox_schema (version INT NOT NULL PRIMARY KEY) ENGINE=InnoDB;
INSERT INTO inbox_schema (version) VALUES (2);
