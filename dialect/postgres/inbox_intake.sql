-- The statement of package intake, for PostgreSQL.

-- Returns pairs of a name and a number. The sum of the numbers changes whenever the current transaction writes,
-- also in a function or a trigger. Without a row, the number of writes is unknown.
--
-- A write locks its table in a stronger mode than a read does, so the locks name the tables whose counters
-- can change. The number of locks covers writes that have no counter, such as TRUNCATE.
-- name: count_writes
SELECT 'writes'::text,
       (count(*) + coalesce(sum(pg_stat_get_xact_tuples_inserted(relation) + pg_stat_get_xact_tuples_updated(relation)
                                + pg_stat_get_xact_tuples_deleted(relation)), 0))::bigint
FROM pg_catalog.pg_locks
WHERE pid = pg_backend_pid() AND locktype = 'relation' AND mode NOT IN ('AccessShareLock', 'RowShareLock')
HAVING current_setting('track_counts')::boolean;
