-- Statements of the inbox, for PostgreSQL. The table names are the defaults; the library puts the
-- configured ones in their place. Parameters are listed above each statement.
--
-- Statements of other files write inbox_messages as well: ../tables.go lists them all.

-- Stages one row and says what was there, and which schemas are in the search_path: the handler may
-- change that, and the tables must still be found. $1 lock wait bound (such as 5000ms), $2 consumer,
-- $3 message id, $4 tenant, $5 idempotency key or NULL.
--
-- A second delivery of the same message waits here, on the unique index, until the first one has
-- ended. The bound of that wait is the server's own lock_timeout, because ending the wait by the
-- client's context would kill the connection and with it the caller's transaction; it is set for
-- this statement only and put back at its end, so the handler's own setting is untouched. A
-- statement_timeout that is shorter would end the wait as a failure; so it ends the wait before.
-- Without a conflict target both unique indexes count and no collision aborts the transaction.
-- name: begin
WITH bound AS MATERIALIZED (
    SELECT current_setting('lock_timeout') AS before,
        set_config('lock_timeout', CASE current_setting('statement_timeout') WHEN '0' THEN $1::text
        ELSE (least(extract(epoch FROM $1::text::interval),
                    0.75 * extract(epoch FROM current_setting('statement_timeout')::interval)) * 1000)::int || 'ms' END, true) AS during
), staged AS (
    INSERT INTO inbox_messages (consumer, message_id, tenant_id, idempotency_key)
    SELECT $2, $3, $4, $5 FROM bound
    ON CONFLICT DO NOTHING
    RETURNING 1
)
SELECT CASE WHEN EXISTS (SELECT FROM staged) THEN 'fresh'
            ELSE (SELECT state::text FROM inbox_messages WHERE consumer = $2 AND message_id = $3) END,
       concat(left(set_config('lock_timeout', before, true), 0), current_schemas(false)::text)
FROM bound;

-- The state of the row that begin collided with, when begin's own snapshot did not show it: it was
-- committed while begin waited, or it shares only the idempotency key. One that is being handled comes
-- last, as it may still fail. Parameters as above, from $2 on.
-- name: find
SELECT state::text FROM (
    SELECT state FROM inbox_messages WHERE consumer = $1 AND message_id = $2
    UNION ALL
    SELECT state FROM inbox_messages WHERE consumer = $1 AND tenant_id = $3 AND idempotency_key = $4
) AS found
ORDER BY state = 'l'
LIMIT 1;

-- The same with the id of the message that was there. $1 consumer, $2 message id,
-- $3 tenant, $4 idempotency key or NULL.
-- name: find_first
SELECT state::text, message_id FROM (
    SELECT state, message_id FROM inbox_messages WHERE consumer = $1 AND message_id = $2
    UNION ALL
    SELECT state, message_id FROM inbox_messages WHERE consumer = $1 AND tenant_id = $3 AND idempotency_key = $4
) AS found
ORDER BY state = 'l'
LIMIT 1;

-- Whether the row of one message is there. $1 consumer, $2 message id.
-- name: exists
SELECT state::text FROM inbox_messages WHERE consumer = $1 AND message_id = $2;

-- Comes before purge, in its transaction. Where most rows are old the planner would read the table from its beginning,
-- and pass over all that earlier chunks have deleted. It does so only where the index is there, in every partition: see
-- missing_indexes.
-- JIT is always off, because compiling the purge takes longer than running it.
-- name: before_purge
SELECT set_config('jit', 'off', true), NULL
UNION ALL
SELECT set_config('enable_seqscan', 'off', true), set_config('enable_bitmapscan', 'off', true)
WHERE NOT EXISTS (
    SELECT FROM pg_catalog.pg_class AS t
    WHERE t.relkind = 'r' AND (t.oid = to_regclass('inbox_messages') OR t.oid IN (SELECT relid FROM pg_partition_tree(to_regclass('inbox_messages'))))
      AND NOT EXISTS (
        SELECT FROM pg_catalog.pg_index AS i JOIN pg_catalog.pg_class AS c ON c.oid = i.indexrelid JOIN pg_catalog.pg_am AS m ON m.oid = c.relam
        JOIN pg_catalog.pg_attribute AS a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[0]
        WHERE i.indrelid = t.oid AND i.indisvalid AND m.amname = 'btree' AND a.attname = 'recorded_at'
          AND coalesce(replace(pg_get_expr(i.indpred, i.indrelid), '"', ''), '') IN ('', '(state = ''p''::char)')));

-- Deletes one chunk of rows that were processed long ago, and returns what they were. $1 age in
-- microseconds, $2 rows at most. Rows that another purge holds are passed over.
--
-- What is deleted is found again by its place, here and in the statements of the other files. A place
-- is unique within a partition only, and people do partition these tables: so it has two parts. They
-- go through arrays because the planner then expects few, and looks them up one by one.
--
-- A row is kept while a dead or retrying message of its consumer has the same idempotency key, because that message would
-- otherwise take effect as well. The tenant is ignored: it may be unknown until the message passes the middlewares.
-- The keys are collected in a jsonb object, whose lookups are fast with any plan.
-- name: purge
WITH RECURSIVE queues(name) AS (
    SELECT min(consumer) FROM inbox_stored
    UNION ALL
    SELECT (SELECT min(o.consumer) FROM inbox_stored AS o WHERE o.consumer > q.name) FROM queues AS q WHERE q.name IS NOT NULL
), unhandled AS (
    SELECT consumer, message_id, idempotency_key FROM inbox_stored WHERE state = 'dead'
    UNION ALL
    SELECT {owner consumer}, message_id, idempotency_key FROM inbox_stored
    WHERE consumer = ANY (ARRAY(SELECT name FROM queues WHERE {is_retry_queue name}))
), needed AS MATERIALIZED (
    SELECT jsonb_object_agg({last_segment u.consumer} || ' ' || u.idempotency_key, true) AS keys FROM unhandled AS u
    WHERE u.idempotency_key IS NOT NULL
      AND NOT EXISTS (SELECT FROM inbox_messages AS m WHERE m.consumer = u.consumer AND m.message_id = u.message_id OFFSET 0)
), old AS MATERIALIZED (
    SELECT tableoid AS part, ctid AS place FROM inbox_messages AS h
    WHERE state = 'p' AND recorded_at < now() - $1 * interval '1 microsecond'
      AND (idempotency_key IS NULL OR (SELECT keys FROM needed) -> ({last_segment consumer} || ' ' || idempotency_key) IS DISTINCT FROM 'true')
      AND {not_stored_formerly}
    LIMIT $2 FOR UPDATE SKIP LOCKED
)
DELETE FROM inbox_messages AS m
USING unnest(ARRAY(SELECT part FROM old), ARRAY(SELECT place FROM old)) AS o(part, place)
WHERE m.ctid = o.place AND m.tableoid = o.part
RETURNING m.consumer, m.message_id;

-- Deletes one chunk of finished messages that the inbox has kept. $1 state, $2 age in microseconds,
-- $3 rows at most.
-- name: purge_stored
WITH old AS MATERIALIZED (
    SELECT tableoid AS part, ctid AS place FROM inbox_stored
    WHERE state = $1 AND state IN ('processed', 'dead') AND finished_at < now() - $2 * interval '1 microsecond'
    ORDER BY finished_at
    LIMIT $3 FOR UPDATE SKIP LOCKED
)
DELETE FROM inbox_stored AS m
USING unnest(ARRAY(SELECT part FROM old), ARRAY(SELECT place FROM old)) AS o(part, place)
WHERE m.ctid = o.place AND m.tableoid = o.part;

-- name: version
SELECT max(version) FROM inbox_schema;

-- The isolation level of this transaction.
-- name: isolation
SELECT current_setting('transaction_isolation');

-- Whether the tables are there, with their columns. It reads no row.
-- name: probe
SELECT m.recorded_at, m.state, m.consumer, m.message_id, m.tenant_id, m.idempotency_key, m.receipt, m.lease_until,
       s.seq, s.consumer, s.topic, s.message_id, s.tenant_id, s.idempotency_key, s.ordering_key, s.payload, s.metadata,
       s.content_type, s.source, s.occurred_at, s.due_at, s.state, s.attempt, s.rejections, s.lease_owner, s.receipt,
       s.lease_until, s.last_error, s.finished_at,
       f.consumer, f.message_id, f.topic, f.attempts, f.last_error, f.first_failed_at, f.last_failed_at
FROM inbox_messages AS m, inbox_stored AS s, inbox_failures AS f WHERE false;

-- Changes to the table with which messages are lost or handled twice: what is wrong, and the remedy. People make
-- them to delete old rows by the partition. 7 is a trigger for each row, before, insert: see pg_trigger.h.
-- name: faults
SELECT format('%s has no unique index on consumer and message_id alone, so that a redelivered message is handled again; partition it by consumer, not by time', c.oid::regclass)
FROM pg_catalog.pg_class AS c
WHERE c.oid = to_regclass('inbox_messages') AND c.relkind IN ('r', 'p') AND NOT EXISTS (
    SELECT FROM pg_catalog.pg_index AS i
    WHERE i.indrelid = c.oid AND i.indisunique AND i.indisvalid AND i.indpred IS NULL AND i.indexprs IS NULL
      AND NOT EXISTS (SELECT FROM generate_series(0, i.indnkeyatts - 1) AS k
                      JOIN pg_catalog.pg_attribute AS a ON a.attrelid = c.oid AND a.attnum = i.indkey[k]
                      WHERE a.attname NOT IN ('consumer', 'message_id', 'tenant_id')))
UNION ALL
SELECT format('%s has a trigger, %I, that puts its rows into tables which inherit from it, so that every message counts as a duplicate; use PARTITION BY', c.oid::regclass, t.tgname)
FROM pg_catalog.pg_class AS c JOIN pg_catalog.pg_trigger AS t ON t.tgrelid = c.oid
WHERE c.oid = to_regclass('inbox_messages') AND c.relkind = 'r' AND t.tgenabled <> 'D'
  AND t.tgtype & 7 = 7
  AND EXISTS (SELECT FROM pg_catalog.pg_inherits AS h WHERE h.inhparent = c.oid)
  AND (SELECT p.prosrc FROM pg_catalog.pg_proc AS p WHERE p.oid = t.tgfoid) ~* 'return\s+null'
  AND NOT EXISTS (SELECT FROM ONLY inbox_messages);
