-- Statements that keep the other statements on their indexes, for PostgreSQL.
--
-- A connection keeps a statement's plan until the table is next analyzed. A plan that was made for
-- an almost empty table, or for a consumer that the statistics do not know, can read every row. Each
-- statement is protected from that in one of three ways:
--   - Most statements run after use_indexes.
--   - A lookup in a handler's transaction, or outside a transaction, has only one cheap plan; see
--     by_index in parts.sql.
--   - The fence is planned again when its tables grow; see before_claim_sized in stored.sql.
--
-- Settings cannot choose between two indexes. A statement therefore either orders its rows as only
-- the intended index does, or hides its other conditions from the planner with IS TRUE.

-- Changes the planner settings for the rest of the transaction; see use_indexes in parts.sql. Returns
-- the previous and the new settings.
-- name: use_indexes
WITH old AS MATERIALIZED (
    SELECT concat_ws(' ', current_setting('jit'), current_setting('plan_cache_mode'), current_setting('enable_seqscan'),
                     current_setting('enable_bitmapscan'), current_setting('enable_sort')) AS settings
)
SELECT settings, concat_ws(' ', {use_indexes}) FROM old;

-- Arguments: $1 the previous settings, as use_indexes returned them. The result is ignored.
-- name: restore_settings
SELECT concat(set_config('jit', s[1], true), set_config('plan_cache_mode', s[2], true), set_config('enable_seqscan', s[3], true),
              set_config('enable_bitmapscan', s[4], true), set_config('enable_sort', s[5], true))
FROM string_to_array($1::text, ' ') AS s;

-- Reports whether the indexes of migration 5 are valid, on every partition.
-- name: has_indexes
SELECT count(*) = 6 FROM pg_catalog.pg_index AS i JOIN pg_catalog.pg_class AS c ON c.oid = i.indexrelid
WHERE i.indisvalid AND i.indrelid IN (to_regclass('inbox_stored'), to_regclass('outbox_messages'))
  AND c.relname ~ '_(keyed|failed|failed_key|topic|listed)$';
