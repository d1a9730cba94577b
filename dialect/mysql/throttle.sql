-- The claims of package router/throttle, for MySQL and MariaDB.
-- The contracts are in ../postgres/throttle.sql.

-- The tables are created before the indexes.
-- name: is_installed
SELECT COUNT(*) = 3 {indexes_of inbox_stored}
   AND index_name IN ({name_of inbox_stored_time}, {name_of inbox_stored_tenant_due}, {name_of inbox_stored_tenant_key});

-- name: lock_throttle
INSERT INTO inbox_stored_throttles (consumer) VALUES ($1) ON DUPLICATE KEY UPDATE used = used;
SELECT used, started_at, spare_workers, last_tenant, limit_name, limited_at, {now}, '' FROM inbox_stored_throttles WHERE consumer = $1;

-- name: save_throttle
UPDATE inbox_stored_throttles SET used = $2, started_at = $3, spare_workers = $4, last_tenant = $5, limit_name = $6, limited_at = $7
WHERE consumer = $1;

-- name: list_rates
SELECT r.tenant_id, r.used, r.started_at FROM JSON_TABLE($2, '$[*]' COLUMNS (tenant VARBINARY(255) PATH '$')) AS g
STRAIGHT_JOIN inbox_stored_rates AS r FORCE INDEX (PRIMARY) ON r.tenant_id = g.tenant AND r.consumer = $1;

-- name: save_rates
INSERT INTO inbox_stored_rates (consumer, tenant_id, used, started_at, expires_at)
SELECT $1, g.tenant, g.starts, $2, g.expires
FROM JSON_TABLE($3, '$[*]' COLUMNS (tenant VARBINARY(255) PATH '$.tenant', starts DOUBLE PATH '$.used', expires BIGINT PATH '$.expires')) AS g
ON DUPLICATE KEY UPDATE used = VALUES(used), started_at = VALUES(started_at), expires_at = VALUES(expires_at);

-- name: purge_rates
{whole} SELECT JSON_ARRAYAGG(HEX(tenant_id)) INTO @inbox_gone FROM (
    SELECT tenant_id FROM inbox_stored_rates FORCE INDEX (inbox_stored_rates_expiry) WHERE consumer = $1 AND expires_at < $2 LIMIT $3) AS old;
DELETE r FROM JSON_TABLE(@inbox_gone, '$[*]' COLUMNS (tenant VARBINARY(510) PATH '$')) AS g
STRAIGHT_JOIN inbox_stored_rates AS r FORCE INDEX (PRIMARY) ON r.tenant_id = UNHEX(g.tenant) AND r.consumer = $1;

-- part: by_due
FROM inbox_stored AS o FORCE INDEX (inbox_stored_tenant_due) WHERE o.consumer = $1 AND o.state = 'accepted'

-- Ends a query for the first unfinished row e that meets the condition {1} on its queue and ordering key.
-- part: head
FROM inbox_stored AS e FORCE INDEX (inbox_stored_order) WHERE {1} ORDER BY e.lane, e.seq LIMIT 1

-- part: is_first
(o.lane IS NULL
 OR o.seq = (SELECT e.seq {head e.consumer = $1 AND e.lane = o.lane})
    AND (SELECT IF({is_retry_queue $1}, e.seq < o.seq AND (e.attempt > 0 OR e.due_at <= o.due_at),
                   e.seq < o.seq OR e.state = 'leased' OR o.attempt = 0 AND o.due_at > e.due_at)
         {head e.consumer = {other_queue $1} AND e.lane = o.lane}) IS NOT TRUE)

-- Joins the unclaimed rows y in the order of the index {1}. The caller adds a range; see anew in parts.sql.
-- part: skip_in
{anew CAST($1 AS BINARY) AS queue, 'accepted' AS state, CAST($3 AS BINARY) AS tenant}
    STRAIGHT_JOIN inbox_stored AS y FORCE INDEX ({1}) ON y.consumer >= a.queue AND y.consumer <= a.queue AND y.state = a.state {in_index_order y}

-- Replaces {whole} in a step that uses skip_in. A multi-range read returns rows in the table's order, so
-- the recursion would omit values. This part disables it on MariaDB, and the hint NO_MRR does so on MySQL.
-- The final join of consumers_in would double the time of the step.
-- part: without_mrr
/*M! SET STATEMENT optimizer_switch = 'mrr=off', max_recursive_iterations = 100000000 FOR */

-- name: list_leases
SELECT seq, tenant_id, lease_owner, consumer = $1 AND lease_until < $2 FROM inbox_stored FORCE INDEX (inbox_stored_tenant_due)
WHERE consumer IN ($1, {other_queue $1}) AND state = 'leased';

-- Like list_tenants_marked, without the marks. $3 is the first name to list.
-- name: list_tenants
{without_mrr} WITH RECURSIVE walk (tenant, n) AS (
    SELECT (SELECT o.tenant_id {by_due} AND o.tenant_id >= $3 ORDER BY o.tenant_id LIMIT 1), 1
    UNION ALL
    SELECT (SELECT /*+ NO_MRR(y) */ y.tenant_id FROM {skip_in inbox_stored_tenant_due} AND y.tenant_id > walk.tenant LIMIT 1), n + 1
    FROM walk WHERE tenant IS NOT NULL AND n < $4
)
{select_deep} tenant, (SELECT o.due_at {by_due} AND o.tenant_id = walk.tenant ORDER BY o.tenant_id, o.due_at LIMIT 1) <= $2
    AND ((SELECT 1 {by_due} AND o.tenant_id = walk.tenant LIMIT 16, 1) IS NOT NULL
         OR (SELECT 1 {by_due} AND o.tenant_id = walk.tenant AND o.due_at <= $2 AND {is_first} LIMIT 1) IS NOT NULL)
FROM walk WHERE tenant IS NOT NULL ORDER BY n;

-- Like list_newest_marked, without the marks and $5.
-- name: list_newest
SELECT o.tenant_id, {is_first} FROM inbox_stored AS o FORCE INDEX (inbox_stored_time)
WHERE o.consumer = $1 AND o.state = 'accepted' AND o.due_at <= $2 ORDER BY o.due_at DESC, o.seq DESC LIMIT $3;

-- Like list_oldest_marked, without the mark and $7.
-- name: list_oldest
SELECT o.seq, {is_first} {by_due} AND o.tenant_id = $3 AND o.due_at <= $2 ORDER BY o.due_at, o.seq LIMIT $4;

-- part: by_key
FROM inbox_stored AS o FORCE INDEX (inbox_stored_tenant_key) WHERE o.consumer = $1 AND o.state = 'accepted' AND o.tenant_id = $3

-- Like list_heads_marked, without the mark. The scan includes the empty ordering key if $5 is empty; see
-- claim in parts.sql.
-- name: list_heads
{without_mrr} WITH RECURSIVE walk (lane, n) AS (
    SELECT (SELECT o.ordering_key {by_key} AND o.ordering_key >= CONCAT($5, IF(LENGTH($5) = 0, '', 0x00)) ORDER BY o.ordering_key LIMIT 1), 1
    UNION ALL
    SELECT (SELECT /*+ NO_MRR(y) */ y.ordering_key FROM {skip_in inbox_stored_tenant_key} AND y.tenant_id = a.tenant AND y.ordering_key > walk.lane LIMIT 1), n + 1
    FROM walk WHERE lane IS NOT NULL AND n < $4
)
{select_deep} seq, ready, lane, n FROM (
    (SELECT o.seq, true AS ready, CAST('' AS BINARY) AS lane, 0 AS n, o.due_at {by_key} AND o.ordering_key IS NULL AND o.due_at <= $2
     ORDER BY o.due_at, o.seq LIMIT $4)
    UNION ALL
    SELECT o.seq, o.state = 'accepted' AND o.tenant_id = $3 AND o.due_at <= $2 AND {is_first}, g.lane, g.n, o.due_at
    FROM (SELECT lane, n, (SELECT e.seq {head e.consumer = $1 AND e.lane = walk.lane}) AS seq FROM walk LIMIT $4) AS g {row inbox_stored}) AS found
ORDER BY due_at, seq;

-- name: claim_rows
{whole} SELECT JSON_ARRAYAGG(seq) INTO @inbox_held FROM (
    SELECT o.seq FROM {seqs $3} {row inbox_stored}
    WHERE o.consumer = $1 AND o.state = $4 AND COALESCE(o.lease_until, o.due_at) <= $2 {lock o} SKIP LOCKED) AS held;
UPDATE {seqs @inbox_held} {row inbox_stored}
SET o.state = 'leased', o.attempt = o.attempt + 1, o.lease_owner = $5, o.lease_token = $6, o.lease_until = $7;
SELECT NULL, o.seq, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key, o.payload, o.metadata, o.content_type, o.source,
       o.occurred_at, o.due_at, o.attempt, o.rejections, o.lease_until, o.digest, o.must_run
FROM {seqs @inbox_held} {row inbox_stored};
