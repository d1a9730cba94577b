-- The tables and indexes of package router/throttle. The PostgreSQL file describes them.

CREATE TABLE IF NOT EXISTS inbox_stored_throttles (
    consumer      VARBINARY(255) NOT NULL PRIMARY KEY,
    used          DOUBLE         NOT NULL DEFAULT 0,
    started_at    BIGINT         NOT NULL DEFAULT 0,
    spare_workers INT            NOT NULL DEFAULT 0,
    last_tenant   VARBINARY(255) NOT NULL DEFAULT '',
    limit_name    VARBINARY(32)  NOT NULL DEFAULT '',
    limited_at    BIGINT         NOT NULL DEFAULT 0
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS inbox_stored_rates (
    consumer   VARBINARY(255) NOT NULL,
    tenant_id  VARBINARY(255) NOT NULL,
    used       DOUBLE         NOT NULL,
    started_at BIGINT         NOT NULL,
    expires_at BIGINT         NOT NULL,
    PRIMARY KEY (tenant_id, consumer),
    KEY inbox_stored_rates_expiry (consumer, expires_at)
) ENGINE=InnoDB;

CREATE INDEX inbox_stored_tenant_due ON inbox_stored (consumer, state, tenant_id, due_at, seq) ALGORITHM=INPLACE LOCK=NONE;
CREATE INDEX inbox_stored_tenant_key ON inbox_stored (consumer, state, tenant_id, ordering_key, due_at, seq) ALGORITHM=INPLACE LOCK=NONE;
