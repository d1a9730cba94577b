-- The claims of package router/throttle, for SQLite.
-- The contracts are in ../postgres/throttle.sql.

-- name: is_installed
SELECT count(*) = 6 FROM sqlite_master WHERE name IN (
    trim('inbox_stored_throttles', '"'), trim('inbox_stored_rates', '"'), trim('inbox_stored_rates_expiry', '"'),
    trim('inbox_stored_keyed', '"'), trim('inbox_stored_tenant_due', '"'), trim('inbox_stored_tenant_key', '"'));

-- name: lock_throttle
INSERT INTO inbox_stored_throttles (consumer) VALUES (?1)
ON CONFLICT (consumer) DO UPDATE SET used = used
RETURNING used, started_at, spare_workers, last_tenant, limit_name, limited_at, {now}, '';

-- name: save_throttle
UPDATE inbox_stored_throttles SET used = ?2, started_at = ?3, spare_workers = ?4, last_tenant = ?5, limit_name = ?6, limited_at = ?7
WHERE consumer = ?1;

-- name: list_rates
SELECT r.tenant_id, r.used, r.started_at
FROM json_each(?2) AS g CROSS JOIN inbox_stored_rates AS r ON {selective r.tenant_id = g.value} AND r.consumer = ?1;

-- name: save_rates
INSERT OR REPLACE INTO inbox_stored_rates (consumer, tenant_id, used, started_at, expires_at)
SELECT ?1, value ->> 'tenant', value ->> 'used', ?2, value ->> 'expires' FROM json_each(?3);

-- name: purge_rates
DELETE FROM inbox_stored_rates WHERE consumer = ?1 AND likelihood(tenant_id IN (
    SELECT tenant_id FROM inbox_stored_rates INDEXED BY inbox_stored_rates_expiry WHERE consumer = ?1 AND expires_at > 0 AND expires_at < ?2 LIMIT +?3), 0.0);

-- Converts up to 2 × ?2 due times that another program has written as text, in the queue ?1.
-- name: convert_times
UPDATE inbox_stored AS o SET due_at = coalesce(CAST(unixepoch(due_at, 'subsec') * 1000000 AS INTEGER), 0)
WHERE {seq o} IN (SELECT seq FROM {by_time due_at >= '' LIMIT +?2});

-- The unclaimed rows without and with an ordering key. {1} ends both queries.
-- part: by_time
(SELECT * FROM (SELECT seq, tenant_id, ordering_key, attempt, due_at FROM inbox_stored INDEXED BY inbox_stored_due
                WHERE consumer = ?1 AND state = 'accepted' AND ordering_key IS NULL AND {1})
 UNION ALL
 SELECT * FROM (SELECT seq, tenant_id, ordering_key, attempt, due_at FROM inbox_stored AS k INDEXED BY inbox_stored_keyed
                WHERE consumer = ?1 AND state = 'accepted' AND {has_key k} AND {1}))

-- part: by_due
FROM inbox_stored AS o INDEXED BY inbox_stored_tenant_due
WHERE o.consumer = ?1 AND o.state = 'accepted' AND o.finished_at IS NULL AND length(o.tenant_id) >= 0

-- part: by_key
FROM inbox_stored AS o INDEXED BY inbox_stored_tenant_key
WHERE o.consumer = ?1 AND o.tenant_id = ?3 AND o.finished_at IS NULL AND o.lease_token IS NULL AND length(o.tenant_id) >= 0

-- Ends a query for the first unfinished row e that meets the condition {1} on its queue and ordering key.
-- part: head
FROM inbox_stored AS e INDEXED BY inbox_stored_order
WHERE e.state IN ('accepted', 'leased') AND e.ordering_key IS NOT NULL AND {1} ORDER BY e.seq LIMIT 1

-- part: is_first
CASE WHEN o.ordering_key IS NULL THEN true
     WHEN o.seq <> (SELECT e.seq {head e.consumer = ?1 AND e.ordering_key = o.ordering_key}) THEN false
     ELSE (SELECT CASE WHEN {is_retry_queue ?1} THEN e.seq < o.seq AND (e.attempt > 0 OR e.due_at <= o.due_at)
                       ELSE e.seq < o.seq OR e.state = 'leased' OR o.attempt = 0 AND o.due_at > e.due_at END
           {head e.consumer = {other_queue ?1} AND e.ordering_key = o.ordering_key}) IS NOT TRUE END

-- name: list_leases
SELECT o.seq, o.tenant_id, o.lease_owner, o.consumer = ?1 AND o.lease_until < ?2
FROM json_each(json_array(?1, {other_queue ?1})) AS q CROSS JOIN inbox_stored AS o INDEXED BY inbox_stored_tenant_due
WHERE {selective o.consumer = q.value} AND o.state = 'leased' AND o.finished_at IS NULL AND length(o.tenant_id) >= 0;

-- Like list_tenants_marked, without the marks. ?3 is the first name to list.
-- name: list_tenants
WITH RECURSIVE walk(tenant, n) AS (
    SELECT (SELECT min(o.tenant_id) {by_due} AND o.tenant_id >= ?3), 1
    UNION ALL
    SELECT (SELECT min(o.tenant_id) {by_due} AND o.tenant_id > tenant), n + 1 FROM walk WHERE tenant IS NOT NULL AND n < ?4
)
SELECT tenant, CASE WHEN (SELECT 1 {by_due} AND o.tenant_id = tenant AND o.due_at <= ?2 LIMIT 1 OFFSET 16) THEN true
                    ELSE EXISTS (SELECT 1 {by_due} AND o.tenant_id = tenant AND o.due_at <= ?2 AND {is_first}) END
FROM walk WHERE tenant IS NOT NULL ORDER BY n;

-- Like list_newest_marked, without the marks and ?5.
-- name: list_newest
SELECT o.tenant_id, {is_first} FROM {by_time due_at <= ?2 ORDER BY due_at DESC, seq DESC LIMIT +?3} AS o ORDER BY o.due_at DESC, o.seq DESC LIMIT +?3;

-- Like list_oldest_marked, without the mark and ?7.
-- name: list_oldest
SELECT o.seq, {is_first} {by_due} AND o.tenant_id = ?3 AND o.due_at <= ?2 ORDER BY o.due_at, o.seq LIMIT +?4;

-- Like list_heads_marked, without the mark. Another program may write an empty ordering key, so the scan
-- includes it if ?5 is empty.
-- name: list_heads
WITH RECURSIVE walk(key, n) AS (
    SELECT (SELECT min(o.ordering_key) {by_key} AND o.ordering_key >= iif(?5 = '', '', ?5 || char(0))), 1
    UNION ALL
    SELECT (SELECT min(o.ordering_key) {by_key} AND o.ordering_key > walk.key), n + 1 FROM walk WHERE key IS NOT NULL AND n < ?4
)
SELECT seq, ready, key, n FROM (
    SELECT * FROM (SELECT o.seq, true AS ready, '' AS key, 0 AS n, o.due_at {by_key} AND o.ordering_key IS NULL AND o.due_at <= ?2
                   ORDER BY o.due_at, o.seq LIMIT +?4)
    UNION ALL
    SELECT o.seq, o.state = 'accepted' AND o.tenant_id = ?3 AND o.due_at <= ?2 AND {is_first}, w.key, w.n, o.due_at
    FROM walk AS w CROSS JOIN inbox_stored AS o ON {seq o} = (SELECT e.seq {head e.consumer = ?1 AND e.ordering_key = w.key}))
ORDER BY due_at, seq;

-- name: claim_rows
UPDATE inbox_stored AS o SET state = 'leased', attempt = attempt + 1, lease_owner = ?5, lease_token = ?6, lease_until = ?7
WHERE {listed ?3} AND +consumer = ?1 AND +state = ?4 AND coalesce(lease_until, due_at) <= ?2
RETURNING NULL, seq, topic, message_id, tenant_id, idempotency_key, ordering_key, payload, metadata, content_type, source,
          occurred_at, due_at, attempt, rejections, lease_until, digest, must_run;
