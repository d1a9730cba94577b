-- This migration is incompatible: stop every process that uses the tables first. The PostgreSQL file describes the
-- columns.

-- +goose Up

ALTER TABLE inbox_stored
    DROP CONSTRAINT inbox_stored_lease_check,
    DROP CONSTRAINT inbox_stored_finished_check,
    CHANGE receipt lease_token VARBINARY(64),
    MODIFY state ENUM('accepted', 'leased', 'processed', 'dead', 'canceled') NOT NULL DEFAULT 'accepted',
    ADD erased_at BIGINT,
    ADD stripped BOOLEAN NOT NULL DEFAULT FALSE,
    ADD expired_leases INT,
    ADD first_expired_at BIGINT,
    ADD last_expired_at BIGINT,
    DROP KEY inbox_stored_finished,
    ADD KEY inbox_stored_finished (state, stripped, finished_at, seq),
    ADD KEY inbox_stored_lapsed (last_expired_at),
    ADD CONSTRAINT inbox_stored_state_check CHECK (
        (state = 'leased') = (lease_token IS NOT NULL)
        AND (state = 'leased') = (lease_until IS NOT NULL)
        AND (state = 'leased') = (lease_owner IS NOT NULL)
        AND (state IN ('processed', 'canceled', 'dead')) = (finished_at IS NOT NULL));

ALTER TABLE outbox_messages
    DROP CONSTRAINT outbox_messages_lease_check,
    DROP CONSTRAINT outbox_messages_finished_check,
    CHANGE receipt lease_token VARBINARY(64),
    MODIFY state ENUM('pending', 'leased', 'forwarded', 'dead', 'canceled') NOT NULL DEFAULT 'pending',
    ADD erased_at BIGINT,
    ADD unclassified INT NOT NULL DEFAULT 0,
    ADD outage_error TEXT,
    ADD outage_since BIGINT,
    ADD outage_seen_at BIGINT,
    ADD KEY outbox_messages_outage (outage_since),
    ADD CONSTRAINT outbox_messages_state_check CHECK (
        (state = 'leased') = (lease_token IS NOT NULL)
        AND (state = 'leased') = (lease_until IS NOT NULL)
        AND (state = 'leased') = (lease_owner IS NOT NULL)
        AND (state IN ('forwarded', 'canceled', 'dead')) = (finished_at IS NOT NULL));

ALTER TABLE inbox_schema_pauses ADD ends_at BIGINT;

ALTER TABLE inbox_schema_routers
    ADD forwards BOOLEAN NOT NULL DEFAULT FALSE,
    ADD standalone BOOLEAN NOT NULL DEFAULT FALSE,
    ADD timeouts MEDIUMTEXT NOT NULL DEFAULT ('[]');

UPDATE inbox_stored SET stripped = TRUE WHERE state = 'processed' AND stripped = FALSE AND finished_at = 0;

UPDATE inbox_stored_marks AS k STRAIGHT_JOIN inbox_stored AS o ON o.seq = k.seq
SET o.erased_at = k.erased_at
WHERE o.state = 'processed' AND LENGTH(o.payload) = 0 AND o.metadata = '{}' AND COALESCE(o.ordering_key, o.content_type, o.source) IS NULL;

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

UPDATE inbox_schema SET version = 2 WHERE version = 1;

DROP TABLE IF EXISTS inbox_stored_marks, inbox_stored_expiries, outbox_messages_marks, outbox_messages_unclassified, outbox_messages_errors,
    inbox_schema_pause_ends, inbox_schema_reports;

-- +goose Down
SELECT 1;
