-- The claims of package router/throttle, for PostgreSQL. They need migrations/optional/throttle.sql and
-- the indexes of migration 5. Times are microseconds since the Unix epoch.

-- Reports whether the tables exist, and the indexes are valid on every partition; see has_indexes in planner.sql.
-- name: installed
WITH RECURSIVE tables(tab) AS (
    SELECT to_regclass('inbox_stored')::oid
    UNION ALL
    SELECT p.inhrelid FROM tables AS t JOIN pg_catalog.pg_inherits AS p ON p.inhparent = t.tab
)
SELECT to_regclass('inbox_stored_throttles') IS NOT NULL AND to_regclass('inbox_stored_rates') IS NOT NULL AND coalesce(bool_and(
    string_to_array(replace('inbox_stored_keyed inbox_stored_tenant_due inbox_stored_tenant_key', '"', ''), ' ') <@ ARRAY(
        SELECT regexp_replace(n.relname, '_[0-9]+$', '') COLLATE "default"
        FROM pg_catalog.pg_index AS i JOIN pg_catalog.pg_class AS n ON n.oid IN (i.indexrelid, pg_partition_root(i.indexrelid))
        WHERE i.indrelid = t.tab AND i.indisvalid)), false)
FROM tables AS t WHERE (SELECT relkind FROM pg_catalog.pg_class WHERE oid = t.tab) = 'r';

-- Locks and returns the row of the consumer $1, and the time after the wait for that lock. The last column is
-- ignored. It changes the planner settings, and makes the server end the transaction of a frozen replica.
-- name: lock
INSERT INTO inbox_stored_throttles AS t (consumer) VALUES ($1::text)
ON CONFLICT (consumer) DO UPDATE SET used = t.used
RETURNING used, started_at, spare_workers, last_tenant, limit_name, limited_at, (date_part('epoch', clock_timestamp()) * 1000000)::bigint,
          concat({use_indexes}, set_config('idle_in_transaction_session_timeout', '5s', true));

-- Updates the row of the consumer $1. The other arguments are the first columns of lock.
-- name: save
UPDATE inbox_stored_throttles
SET used = $2::float8, started_at = $3::bigint, spare_workers = $4::int, last_tenant = $5::text, limit_name = $6::text, limited_at = $7::bigint
WHERE consumer = $1::text;

-- Returns the rates of the consumer $1 and the tenants in the JSON array $2.
-- name: rates
SELECT r.* FROM json_array_elements_text($2::text::json) AS g(tenant), LATERAL (
    SELECT tenant_id, used, started_at FROM inbox_stored_rates WHERE tenant_id = g.tenant AND consumer = $1::text LIMIT 1) AS r;

-- Arguments: $1 consumer, $2 current time, $3 JSON array of {tenant, used, expires}.
-- name: save_rates
INSERT INTO inbox_stored_rates (consumer, tenant_id, used, started_at, expires_at)
SELECT $1::text, tenant, used, $2::bigint, expires FROM json_to_recordset($3::text::json) AS g(tenant text, used float8, expires bigint)
ON CONFLICT (tenant_id, consumer) DO UPDATE SET used = excluded.used, started_at = excluded.started_at, expires_at = excluded.expires_at;

-- Deletes up to $3 rates of the consumer $1 that have expired at $2.
-- name: purge_rates
DELETE FROM inbox_stored_rates WHERE consumer = $1::text AND tenant_id = ANY (ARRAY(
    SELECT tenant_id FROM inbox_stored_rates WHERE consumer = $1::text AND expires_at > 0 AND expires_at < $2::bigint
    ORDER BY expires_at LIMIT $3::int FOR UPDATE SKIP LOCKED));

-- In the remaining statements, $1 is a queue and $2 is the current time.

-- part: at
('epoch'::timestamptz + {1}::bigint * interval '1 microsecond')

-- The unclaimed rows o, in the index inbox_stored_tenant_due.
-- part: by_due
FROM inbox_stored AS o WHERE o.consumer = $1::text AND o.state = 'accepted' AND o.finished_at IS NULL AND length(o.tenant_id) >= 0

-- The unclaimed rows o of the tenant $3, in the index inbox_stored_tenant_key.
-- part: by_key
FROM inbox_stored AS o
WHERE o.consumer = $1::text AND o.tenant_id = $3::text AND o.finished_at IS NULL AND o.receipt IS NULL AND octet_length(o.tenant_id) >= 0

-- part: key
coalesce(o.ordering_key, '')

-- Ends a query for the first unfinished row e with the ordering key {1}, after a condition on its queue.
-- part: head_of
AND e.state IN ('accepted', 'leased') AND e.ordering_key BETWEEN {1} AND {1} ORDER BY e.ordering_key, e.seq LIMIT 1

-- Whether no other row blocks the ordering key of the unclaimed row o; see and_in_order in stored.sql.
-- part: is_first
(o.ordering_key IS NULL
 OR o.seq = (SELECT e.seq FROM inbox_stored AS e WHERE e.consumer = $1::text {head_of o.ordering_key})
    AND (SELECT CASE WHEN {is_retry_queue $1::text} THEN e.seq < o.seq AND (e.attempt > 0 OR e.due_at <= o.due_at)
                     ELSE e.seq < o.seq OR e.state = 'leased' OR o.attempt = 0 AND o.due_at > e.due_at END
         FROM inbox_stored AS e WHERE e.consumer = {other_queue $1::text} {head_of o.ordering_key}) IS NOT TRUE)

-- Returns the leased rows of both queues of a consumer: sequence number, tenant, lease owner, and whether
-- the row is in the queue $1 and its lease has expired.
-- name: leases
SELECT l.* FROM (VALUES ($1::text), ({other_queue $1::text})) AS q(name), LATERAL (
    SELECT o.seq, o.tenant_id, o.lease_owner, o.consumer = $1::text AND o.lease_until < {at $2} FROM inbox_stored AS o
    WHERE o.consumer = q.name AND o.state = 'leased' AND o.finished_at IS NULL AND length(o.tenant_id) >= 0 ORDER BY o.tenant_id OFFSET 0) AS l;

-- Returns the first $4 tenants with unclaimed rows, in order, starting at $3. The second column is false if
-- none of a tenant's rows is due, or if it has at most 16 rows and the due rows are blocked.
-- name: tenants
WITH RECURSIVE walk AS (
    SELECT first.*, 1 AS n FROM ({next_tenant >= $3::text}) AS first
    UNION ALL
    SELECT next.*, w.n + 1 FROM walk AS w, LATERAL ({next_tenant > w.tenant_id}) AS next WHERE w.n < $4::int
)
SELECT w.tenant_id, w.due_at <= {at $2} AND (w.ordering_key IS NULL
    OR (SELECT true {by_due} AND o.tenant_id = w.tenant_id ORDER BY o.due_at, o.seq OFFSET 16 LIMIT 1) IS TRUE
    OR (SELECT true {by_due} AND o.tenant_id = w.tenant_id AND o.due_at <= {at $2} AND {is_first} ORDER BY o.due_at, o.seq LIMIT 1) IS TRUE)
FROM walk AS w ORDER BY w.n;

-- part: next_tenant
SELECT o.tenant_id, o.due_at, o.ordering_key {by_due} AND o.tenant_id {1} ORDER BY o.tenant_id, o.due_at, o.seq LIMIT 1

-- Returns the tenants of the $3 unclaimed rows that became due last, newest first, and whether each row can start.
-- name: newest
SELECT o.tenant_id, {is_first} FROM (
    (SELECT seq, tenant_id, ordering_key, attempt, due_at FROM inbox_stored
     WHERE consumer = $1::text AND state = 'accepted' AND ordering_key IS NULL AND due_at <= {at $2} ORDER BY due_at DESC, seq DESC LIMIT $3::int)
    UNION ALL
    (SELECT seq, tenant_id, ordering_key, attempt, due_at FROM inbox_stored AS k
     WHERE consumer = $1::text AND state = 'accepted' AND {open_keyed k} AND {free_at k} <= {at $2} ORDER BY {free_at k} DESC LIMIT $3::int)) AS o
ORDER BY o.due_at DESC LIMIT $3::int;

-- Returns the $4 oldest due, unclaimed rows of the tenant $3, in order: sequence number, and whether the row can start.
-- name: oldest
SELECT o.seq, {is_first} {by_due} AND o.tenant_id = $3::text AND o.due_at <= {at $2} ORDER BY o.due_at, o.seq LIMIT $4::int;

-- Finds rows of the tenant $3 behind any number of blocked rows. It returns the $4 oldest due rows without an
-- ordering key, and the first row of each of the $4 keys after $5, all by due time.
--
-- Columns: sequence number, whether the row can start, ordering key, and the key's position from 1, or 0 without a key.
-- name: heads
WITH RECURSIVE walk(key, n) AS (
    SELECT $5::text COLLATE "C", 0
    UNION ALL
    SELECT next.key, w.n + 1 FROM walk AS w, LATERAL (SELECT {key} AS key {by_key} AND {key} > w.key ORDER BY {key} LIMIT 1) AS next WHERE w.n < $4::int
)
SELECT seq, ready, key, n FROM (
    (SELECT o.seq, {is_first} AS ready, '' AS key, 0 AS n, o.due_at {by_key} AND {key} = '' AND o.due_at <= {at $2} ORDER BY o.due_at, o.seq LIMIT $4::int)
    UNION ALL
    SELECT o.seq, o.state = 'accepted' AND o.tenant_id = $3::text AND o.due_at <= {at $2} AND {is_first}, w.key, w.n, o.due_at
    FROM walk AS w, LATERAL (SELECT e.* FROM inbox_stored AS e WHERE e.consumer = $1::text {head_of w.key}) AS o WHERE w.n > 0) AS found
ORDER BY due_at, seq;

-- Leases the rows in the JSON array $3 that are in the state $4, and are due or have an expired lease. It skips
-- locked rows, and returns the required columns of claim_bounded in stored.sql.
--
-- Further arguments: $5 lease owner, $6 lease token, $7 end of the lease.
-- name: lease
UPDATE inbox_stored AS o
SET state = 'leased', attempt = o.attempt + 1, lease_owner = $5::text, receipt = $6::text, lease_until = {at $7}
WHERE o.seq = ANY (ARRAY(
    SELECT f.seq FROM inbox_stored AS f WHERE f.seq = ANY (ARRAY(SELECT json_array_elements_text($3::text::json)::bigint))
      AND (f.consumer = $1::text AND f.state = $4::text AND {free_at f} <= {at $2}) IS TRUE FOR UPDATE SKIP LOCKED))
RETURNING NULL::text, o.seq, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key, o.payload, o.metadata, o.content_type, o.source,
          (extract(epoch FROM CASE WHEN isfinite(o.occurred_at) THEN least(o.occurred_at, '9999-12-31') END) * 1000000)::bigint,
          (date_part('epoch', least(greatest(o.due_at, '0001-01-01'), '9999-12-31')) * 1000000)::bigint, o.attempt, o.rejections, $7::bigint;
