-- The tables and indexes of package router/throttle. Times are microseconds since the Unix epoch.

-- One row per throttled consumer, which each claim locks.
--   used           the starts that the total rate had not refilled at started_at
--   started_at     when a claim last started a message
--   spare_workers  the workers that this claim left free in its replica
--   last_tenant    the tenant that had the last turn
--   limit_name     the limit that last made a message wait, at limited_at
CREATE TABLE IF NOT EXISTS inbox_stored_throttles (
    consumer      text    COLLATE "C" PRIMARY KEY,
    used          float8  NOT NULL DEFAULT 0,
    started_at    bigint  NOT NULL DEFAULT 0,
    spare_workers integer NOT NULL DEFAULT 0,
    last_tenant   text    COLLATE "C" NOT NULL DEFAULT '',
    limit_name    text    NOT NULL DEFAULT '',
    limited_at    bigint  NOT NULL DEFAULT 0
);

-- One row per tenant that has used its rate. By expires_at, the rate has refilled.
CREATE TABLE IF NOT EXISTS inbox_stored_rates (
    consumer   text   COLLATE "C" NOT NULL,
    tenant_id  text   COLLATE "C" NOT NULL,
    used       float8 NOT NULL,
    started_at bigint NOT NULL,
    expires_at bigint NOT NULL,
    PRIMARY KEY (tenant_id, consumer)
);

CREATE INDEX IF NOT EXISTS inbox_stored_rates_expiry ON inbox_stored_rates (consumer, expires_at) WHERE expires_at > 0;

-- Only the statements of throttle.sql imply the conditions on tenant_id, so no other plan changes.
CREATE INDEX IF NOT EXISTS inbox_stored_tenant_due ON inbox_stored (consumer, state, tenant_id, due_at, seq)
    WHERE finished_at IS NULL AND length(tenant_id) >= 0;

CREATE INDEX IF NOT EXISTS inbox_stored_tenant_key ON inbox_stored (consumer, tenant_id, coalesce(ordering_key, ''), due_at, seq)
    WHERE finished_at IS NULL AND lease_token IS NULL AND octet_length(tenant_id) >= 0;
