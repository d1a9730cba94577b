-- The claims of package router/throttle, for PostgreSQL. They need migrations/optional/throttle.sql.
-- Times are microseconds since the Unix epoch.

-- Reports whether the tables exist, and the indexes are valid on every partition.
-- name: is_installed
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

-- Reports whether the database sorts names as Go does, which the ranges of list_tenants_marked require.
-- name: sorts_as_utf8
SELECT current_setting('server_encoding') IN ('UTF8', 'SQL_ASCII', 'LATIN1');

-- An old snapshot retains every version of the rows that claims update. The newest version usually has the
-- last index entry, so these two lookups read the index backward, and updates find their row by its ctid.
-- part: consumer_row
FROM inbox_stored_throttles AS t, {by_index} WHERE t.consumer BETWEEN $1::text AND $1::text ORDER BY t.consumer DESC LIMIT 1

-- part: rate_row
FROM inbox_stored_rates AS r WHERE r.tenant_id = g.tenant AND r.consumer BETWEEN $1::text AND $1::text ORDER BY r.consumer DESC LIMIT 1

-- Locks and returns the row of the consumer $1, and the time after the wait for that lock. The last column is
-- ignored. It changes the planner settings, and makes the server end the transaction of a frozen replica.
-- name: lock_throttle
WITH found AS MATERIALIZED (
    SELECT t.* {consumer_row} FOR NO KEY UPDATE OF t
), created AS (
    INSERT INTO inbox_stored_throttles AS t (consumer) SELECT $1::text WHERE NOT EXISTS (SELECT FROM found)
    ON CONFLICT (consumer) DO UPDATE SET used = t.used RETURNING t.*
)
SELECT used, started_at, spare_workers, last_tenant, limit_name, limited_at, (date_part('epoch', clock_timestamp()) * 1000000)::bigint,
       concat({use_indexes}, set_config('idle_in_transaction_session_timeout', '5s', true))
FROM (SELECT * FROM found UNION ALL SELECT * FROM created) AS locked;

-- Updates the locked row of the consumer $1. The other arguments are the first columns of lock_throttle.
-- name: save_throttle
UPDATE inbox_stored_throttles
SET used = $2::float8, started_at = $3::bigint, spare_workers = $4::int, last_tenant = $5::text, limit_name = $6::text, limited_at = $7::bigint
WHERE ctid = (SELECT t.ctid {consumer_row}) AND (consumer = $1::text) IS TRUE;

-- Returns the rates of the consumer $1 and the tenants in the JSON array $2.
-- name: list_rates
SELECT r.* FROM json_array_elements_text($2::text::json) AS g(tenant), LATERAL (SELECT r.tenant_id, r.used, r.started_at {rate_row}) AS r;

-- Inserts or updates the rates of a consumer's tenants.
--
-- Arguments: $1 consumer, $2 current time, $3 JSON array of {tenant, used, expires}.
-- name: save_rates
WITH given AS MATERIALIZED (
    SELECT g.*, (SELECT r.ctid {rate_row}) AS place FROM json_to_recordset($3::text::json) AS g(tenant text, used float8, expires bigint)
), updated AS (
    UPDATE inbox_stored_rates AS r SET used = g.used, started_at = $2::bigint, expires_at = g.expires
    FROM given AS g WHERE r.ctid = g.place AND (r.tenant_id = g.tenant AND r.consumer = $1::text) IS TRUE RETURNING g.tenant
)
INSERT INTO inbox_stored_rates (consumer, tenant_id, used, started_at, expires_at)
SELECT $1::text, tenant, used, $2::bigint, expires FROM given WHERE tenant NOT IN (SELECT tenant FROM updated)
ON CONFLICT (tenant_id, consumer) DO UPDATE SET used = excluded.used, started_at = excluded.started_at, expires_at = excluded.expires_at;

-- Deletes up to $3 rates of the consumer $1 that have expired at $2.
-- name: purge_rates
DELETE FROM inbox_stored_rates WHERE consumer = $1::text AND tenant_id = ANY (ARRAY(
    SELECT tenant_id FROM inbox_stored_rates WHERE consumer = $1::text AND expires_at > 0 AND expires_at < $2::bigint
    ORDER BY expires_at LIMIT $3::int FOR UPDATE SKIP LOCKED));

-- In the remaining statements, $1 is a queue and $2 is the current time.
--
-- A mark is a due time and a sequence number. A statement NAME_marked skips the rows before its marks, and
-- with them the index entries that an old snapshot retains; see router/throttle/marks.go. The due time 0
-- skips nothing. MySQL and SQLite have list_tenants, list_newest, list_oldest and list_heads instead,
-- which neither take nor return marks.

-- part: at
('epoch'::timestamptz + {1}::bigint * interval '1 microsecond')

-- The due time of a mark.
-- part: marked_due
CASE WHEN {1}::bigint > 0 THEN {at {1}} ELSE '-infinity' END

-- The two columns of the mark of the row {1}. Due times are limited to a range in which date_part is exact.
-- part: mark_of
(date_part('epoch', least(greatest({1}.due_at, 'epoch'), {at $2})) * 1000000)::bigint, {1}.seq

-- The unclaimed rows o, in the index inbox_stored_tenant_due.
-- part: by_due
FROM inbox_stored AS o WHERE o.consumer = $1::text AND o.state = 'accepted' AND o.finished_at IS NULL AND length(o.tenant_id) >= 0

-- The unclaimed rows o of the tenant $3, in the index inbox_stored_tenant_key.
-- part: by_key
FROM inbox_stored AS o
WHERE o.consumer = $1::text AND o.tenant_id = $3::text AND o.finished_at IS NULL AND o.lease_token IS NULL AND octet_length(o.tenant_id) >= 0

-- part: key
coalesce(o.ordering_key, '')

-- Ends a query for the first unfinished row e with the ordering key {1}, after a condition on its queue.
-- part: head_of
AND e.state IN ('accepted', 'leased') AND e.ordering_key BETWEEN {1} AND {1} ORDER BY e.ordering_key, e.seq LIMIT 1

-- Whether no other row blocks the ordering key of the unclaimed row o; see and_in_order in
-- inbox_sqlqueue.sql. It ignores marks, so that no row is overtaken. It reads backward, so that a blocked
-- row passes no finished rows.
-- part: is_first
(o.ordering_key IS NULL
 OR (SELECT true FROM inbox_stored AS e
     WHERE e.consumer = $1::text AND e.state IN ('accepted', 'leased') AND e.ordering_key >= o.ordering_key AND (e.ordering_key, e.seq) < (o.ordering_key, o.seq)
     ORDER BY e.ordering_key DESC, e.seq DESC LIMIT 1) IS NULL
    AND {before_other_queue})

-- part: before_other_queue
(SELECT CASE WHEN {is_retry_queue $1::text} THEN e.seq < o.seq AND (e.attempt > 0 OR e.due_at <= o.due_at)
             ELSE e.seq < o.seq OR e.state = 'leased' OR o.attempt = 0 AND o.due_at > e.due_at END
 FROM inbox_stored AS e WHERE e.consumer = {other_queue $1::text} {head_of o.ordering_key}) IS NOT TRUE

-- Returns the leased rows of both queues of a consumer: sequence number, tenant, lease owner, and whether
-- the row is in the queue $1 and its lease has expired.
-- name: list_leases
SELECT l.* FROM (VALUES ($1::text), ({other_queue $1::text})) AS q(name), LATERAL (
    {select_lease}
    WHERE o.consumer = q.name AND o.state = 'leased' AND o.finished_at IS NULL AND length(o.tenant_id) >= 0 ORDER BY o.tenant_id OFFSET 0) AS l;

-- Like list_leases, but returns only the rows in the JSON array $3, and those whose lease ends after $4
-- unless that is NULL.
-- name: list_leases_marked
{select_lease} WHERE o.seq = ANY (ARRAY(SELECT json_array_elements_text($3::text::json)::bigint))
  AND (o.consumer IN ($1::text, {other_queue $1::text}) AND o.state = 'leased' AND (o.lease_until > {at $4}) IS NOT TRUE) IS TRUE
UNION ALL
SELECT l.* FROM (VALUES ($1::text), ({other_queue $1::text})) AS q(name), LATERAL (
    ({select_lease} WHERE o.consumer = q.name AND o.state = 'leased' AND o.ordering_key IS NULL AND o.lease_until > {at $4} ORDER BY o.lease_until, o.seq)
    UNION ALL
    ({select_lease} WHERE o.consumer = q.name AND o.state = 'leased' AND {open_keyed o} AND {free_at o} > {at $4} ORDER BY {free_at o})) AS l;

-- part: select_lease
SELECT o.seq, o.tenant_id, o.lease_owner, o.consumer = $1::text AND o.lease_until < {at $2} FROM inbox_stored AS o

-- Returns the first $4 tenants with unclaimed rows, in order. The second column is false if none of a
-- tenant's rows is due, or if it has at most 16 rows and the due rows are blocked. The mark of the
-- tenant's first row follows.
--
-- $3 is a JSON array of consecutive ranges of tenants; see tenantRange in package throttle. Sorting the
-- result would read all ranges, so it relies on their order. For the statement list_tenants, $3 is the
-- first name to list.
-- name: list_tenants_marked
SELECT w.tenant_id, w.due_at <= {at $2} AND (w.ordering_key IS NULL OR (m.ready AND m.seq = w.seq) IS TRUE
    OR (SELECT true {from_first} ORDER BY o.due_at, o.seq OFFSET 16 LIMIT 1) IS TRUE
    OR (SELECT true {from_first} AND o.due_at <= {at $2} AND {is_first} ORDER BY o.due_at, o.seq LIMIT 1) IS TRUE), {mark_of w}
FROM json_to_recordset($3::text::json) AS m(tenant text, due bigint, seq bigint, ready boolean, others bigint, before text), LATERAL (
    WITH RECURSIVE walk AS (
        SELECT m.tenant COLLATE "C" AS tenant_id, first.due_at, first.seq, first.ordering_key FROM (SELECT) AS always
        LEFT JOIN LATERAL ({first_row o.tenant_id = m.tenant AND (o.due_at, o.seq) >= ({marked_due m.due}, m.seq)}) AS first ON true
        UNION ALL
        SELECT next.* FROM walk AS w, LATERAL (({next_tenant o.tenant_id < m.before}) UNION ALL ({next_tenant m.before IS NULL})) AS next
    )
    SELECT * FROM walk WHERE seq IS NOT NULL) AS w
LIMIT $4::int;

-- part: from_first
{by_due} AND o.tenant_id = w.tenant_id AND (o.due_at, o.seq) >= (w.due_at, w.seq)

-- part: first_row
SELECT o.tenant_id, o.due_at, o.seq, o.ordering_key {by_due} AND {1} ORDER BY o.tenant_id, o.due_at, o.seq LIMIT 1

-- part: next_tenant
{first_row o.tenant_id > w.tenant_id AND o.due_at >= {marked_due m.others} AND {1}}

-- Returns the tenants of the $3 unclaimed rows that became due last, newest first, whether each row can
-- start, and its mark. $4 is the due time of a mark. If $5 is true, a tenant with over 16 rows is not
-- checked, as in list_tenants_marked.
-- name: list_newest_marked
SELECT o.tenant_id, $5::boolean AND count(*) OVER (PARTITION BY o.tenant_id) > 16 OR {is_first}, {mark_of o} FROM (
    (SELECT seq, tenant_id, ordering_key, attempt, due_at FROM inbox_stored
     WHERE consumer = $1::text AND state = 'accepted' AND ordering_key IS NULL AND due_at BETWEEN {marked_due $4} AND {at $2}
     ORDER BY due_at DESC, seq DESC LIMIT $3::int)
    UNION ALL
    (SELECT seq, tenant_id, ordering_key, attempt, due_at FROM inbox_stored AS k
     WHERE consumer = $1::text AND state = 'accepted' AND {open_keyed k} AND {free_at k} BETWEEN {marked_due $4} AND {at $2}
     ORDER BY {free_at k} DESC LIMIT $3::int)) AS o
ORDER BY o.due_at DESC, o.seq DESC LIMIT $3::int;

-- Returns the $4 oldest due, unclaimed rows of the tenant $3, in order: sequence number, and whether the
-- row can start. $5 and $6 are the mark. At most $7 rows with an ordering key count as able to start,
-- because each such check passes the finished rows of its key.
-- name: list_oldest_marked
WITH page AS MATERIALIZED (
    SELECT o.seq, o.ordering_key, o.attempt, o.due_at {by_due} AND o.tenant_id = $3::text
       AND (o.due_at, o.seq) >= ({marked_due $5}, $6::bigint) AND o.due_at <= {at $2} ORDER BY o.due_at, o.seq LIMIT $4::int
)
SELECT seq, ordering_key IS NULL OR seq = ANY (ARRAY(SELECT o.seq FROM page AS o WHERE o.ordering_key IS NOT NULL AND {is_first} LIMIT $7::int))
FROM page;

-- Finds rows of the tenant $3 behind any number of blocked rows. It returns the $4 oldest due rows without an
-- ordering key, and the first row of each of the $4 keys after $5, all by due time. $6 and $7 are the mark.
--
-- Columns: sequence number, whether the row can start, ordering key, and the key's position from 1, or 0
-- without a key.
-- name: list_heads_marked
WITH RECURSIVE walk(key, n) AS (
    SELECT $5::text COLLATE "C", 0
    UNION ALL
    SELECT next.key, w.n + 1 FROM walk AS w, LATERAL (
        SELECT {key} AS key {by_key} AND {key} > w.key AND {from_mark} ORDER BY {key} LIMIT 1) AS next WHERE w.n < $4::int
)
SELECT seq, ready, key, n FROM (
    (SELECT o.seq, {is_first} AS ready, '' AS key, 0 AS n, o.due_at {by_key} AND {key} = '' AND {from_mark} AND o.due_at <= {at $2}
     ORDER BY o.due_at, o.seq LIMIT $4::int)
    UNION ALL
    SELECT o.seq, o.state = 'accepted' AND o.tenant_id = $3::text AND o.due_at <= {at $2} AND {before_other_queue}, w.key, w.n, o.due_at
    FROM walk AS w, LATERAL (SELECT e.* FROM inbox_stored AS e WHERE e.consumer = $1::text {head_of w.key}) AS o WHERE w.n > 0) AS found
ORDER BY due_at, seq;

-- part: from_mark
(o.due_at, o.seq) >= ({marked_due $6}, $7::bigint)

-- Leases the rows in the JSON array $3 that are in the state $4, and are due or have an expired lease. It
-- skips locked rows, and returns the required columns of claim_bounded in inbox_sqlqueue.sql.
--
-- Further arguments: $5 lease owner, $6 lease token, $7 end of the lease.
-- name: claim_rows
UPDATE inbox_stored AS o
SET state = 'leased', attempt = o.attempt + 1, lease_owner = $5::text, lease_token = $6::text, lease_until = {at $7}
WHERE o.seq = ANY (ARRAY(
    SELECT f.seq FROM inbox_stored AS f WHERE f.seq = ANY (ARRAY(SELECT json_array_elements_text($3::text::json)::bigint))
      AND (f.consumer = $1::text AND f.state = $4::text AND {free_at f} <= {at $2}) IS TRUE FOR UPDATE SKIP LOCKED))
RETURNING NULL::text, o.seq, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key, o.payload, o.metadata, o.content_type, o.source,
          (extract(epoch FROM CASE WHEN isfinite(o.occurred_at) THEN least(o.occurred_at, '9999-12-31') END) * 1000000)::bigint,
          (date_part('epoch', least(greatest(o.due_at, '0001-01-01'), '9999-12-31')) * 1000000)::bigint, o.attempt, o.rejections, $7::bigint,
          o.digest, o.must_run;
