-- The tables and indexes of package router/throttle. The PostgreSQL file describes them.

CREATE TABLE IF NOT EXISTS inbox_stored_throttles (
    consumer      TEXT    NOT NULL PRIMARY KEY,
    used          REAL    NOT NULL DEFAULT 0,
    started_at    INTEGER NOT NULL DEFAULT 0,
    spare_workers INTEGER NOT NULL DEFAULT 0,
    last_tenant   TEXT    NOT NULL DEFAULT '',
    limit_name    TEXT    NOT NULL DEFAULT '',
    limited_at    INTEGER NOT NULL DEFAULT 0
) WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS inbox_stored_rates (
    consumer   TEXT    NOT NULL,
    tenant_id  TEXT    NOT NULL,
    used       REAL    NOT NULL,
    started_at INTEGER NOT NULL,
    expires_at INTEGER NOT NULL,
    PRIMARY KEY (tenant_id, consumer)
) WITHOUT ROWID;

CREATE INDEX IF NOT EXISTS inbox_stored_rates_expiry ON inbox_stored_rates (consumer, expires_at) WHERE expires_at > 0;

CREATE INDEX IF NOT EXISTS inbox_stored_tenant_due ON inbox_stored (consumer, state, tenant_id, due_at, seq)
    WHERE finished_at IS NULL AND length(tenant_id) >= 0;

CREATE INDEX IF NOT EXISTS inbox_stored_tenant_key ON inbox_stored (consumer, tenant_id, ordering_key, due_at, seq)
    WHERE finished_at IS NULL AND lease_token IS NULL AND length(tenant_id) >= 0;
