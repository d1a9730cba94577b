-- Statements and parts that keep the other statements on their indexes, for PostgreSQL.
--
-- A connection keeps a statement's plan until the table is next analyzed. A plan that was made for
-- an almost empty table, or for a consumer that the statistics do not know, can read every row. Each
-- statement is protected from that in one of four ways:
--   - Most statements run after use_indexes.
--   - A lookup in a handler's transaction, or outside a transaction, has only one cheap plan; see
--     by_index.
--   - A frequent UPDATE of the inbox runs after use_indexes only while its tables are small; see
--     while_small.
--   - A write outside a transaction checks the table's size; see complete_small in outbox.sql.
--
-- Settings cannot choose between two indexes. A statement therefore either orders its rows as only
-- the intended index does, or hides its other conditions from the planner with IS TRUE. A join
-- compares the first column of an index with = ANY (ARRAY[…]), which rules out a merge or hash join
-- over the whole index.

-- Changes the planner settings for the rest of the transaction. Returns the previous and the new
-- settings.
-- name: use_indexes
WITH {old_settings}
SELECT settings, concat_ws(' ', {use_indexes}) FROM old;

-- The settings of use_indexes:
--   - JIT and parallel workers are disabled, because starting them takes longer than the statement.
--   - A generic plan is forced, so each connection plans a statement once. The best plan is always
--     the same, and planning a claim costs as much as claiming a few hundred rows.
--   - Sequential and bitmap scans are disabled, because the plan may be made while the table is
--     empty.
--   - Sorts are avoided where an index provides the order.
-- part: use_indexes
set_config('jit', 'off', true), set_config('plan_cache_mode', 'force_generic_plan', true), set_config('enable_seqscan', 'off', true),
       set_config('enable_bitmapscan', 'off', true), set_config('enable_sort', 'off', true), set_config('max_parallel_workers_per_gather', '0', true)

-- part: old_settings
old AS MATERIALIZED (
    SELECT concat_ws(' ', current_setting('jit'), current_setting('plan_cache_mode'), current_setting('enable_seqscan'),
                     current_setting('enable_bitmapscan'), current_setting('enable_sort'), current_setting('max_parallel_workers_per_gather')) AS settings
)

-- Like use_indexes, but does nothing and returns no row if the tables are so large that the planner
-- prefers their primary keys to a scan. {1} is a number of pages and an array of tables.
--
-- Above 10 pages, a scan costs more than a lookup of one row. For a list, the limit is 48 pages. Two
-- factors raise these limits, as they raise the planner's estimate for a lookup:
--   - The pages of the primary key per expected row. An index keeps its size after a purge.
--   - random_page_cost, if it exceeds the default of 4 times seq_page_cost.
-- part: while_small
WITH {old_settings}
SELECT settings, concat_ws(' ', {use_indexes}) FROM old
WHERE EXISTS (
    SELECT FROM (SELECT {1}) AS given(pages, tables), unnest(tables) AS t(name), LATERAL (
        SELECT sum({pages relid}) AS table_pages,
               sum({pages relid} * (SELECT CASE WHEN reltuples > 0 AND relpages > 0 THEN reltuples / relpages ELSE 1 END
                                    FROM pg_catalog.pg_class WHERE oid = relid)) AS expected_rows,
               sum((SELECT {pages indexrelid} FROM pg_catalog.pg_index WHERE indrelid = relid AND indisprimary)) AS key_pages
        FROM unnest(to_regclass(name) || ARRAY(SELECT relid FROM pg_partition_tree(to_regclass(name)) WHERE level > 0)) AS p(relid)) AS size
    WHERE table_pages < pages * greatest(1, ceil(key_pages / greatest(1, expected_rows)))
        * greatest(1, current_setting('random_page_cost')::float8 / 4 / greatest(current_setting('seq_page_cost')::float8, 0.01)))

-- The current size of the table or index {1}, in pages.
-- part: pages
(pg_relation_size({1}) / current_setting('block_size')::int)

-- A table of one row, which the planner estimates at 1,000. A query that joins it and ends in
-- ORDER BY … LIMIT 1 seems to need a large sort, unless an index provides the order. That index is
-- therefore used with any statistics and settings, even on an empty table.
--
-- The ordered column must be compared with BETWEEN, because = would make its order irrelevant.
-- part: by_index
generate_subscripts(ARRAY[0], 1)

-- The inbox row m that meets the condition {1} on its consumer and message ID, as a subquery.
-- part: row_by_id
(SELECT m.consumer, m.message_id, m.state, m.tenant_id, m.idempotency_key, m.recorded_at, m.lease_until, m.digest FROM inbox_messages AS m, {by_index}
 WHERE {1} ORDER BY m.message_id LIMIT 1) AS by_id

-- The same for a condition on its consumer, tenant and idempotency key.
-- part: row_by_key
(SELECT m.consumer, m.message_id, m.state, m.tenant_id, m.idempotency_key, m.recorded_at, m.lease_until, m.digest FROM inbox_messages AS m, {by_index}
 WHERE {1} ORDER BY m.idempotency_key LIMIT 1) AS by_key

-- The row s of inbox_stored that meets the condition {1} on its queue and message ID, as a subquery.
-- part: stored_by_id
(SELECT s.* FROM inbox_stored AS s, {by_index} WHERE {1} ORDER BY s.message_id LIMIT 1) AS stored

-- Sets lock_timeout to {1} for the rest of the transaction; see insert_inbox_row in inbox_dedup.sql. The
-- limit is capped at 75% of statement_timeout, because reaching that would count as a failed delivery. The
-- arithmetic uses float8, because each connection would spend a millisecond on resolving numeric's
-- operators.
-- part: limit_lock_wait
set_config('lock_timeout', CASE current_setting('statement_timeout') WHEN '0' THEN {1}::text
    ELSE date_part('epoch', least({1}::text::interval * float8 '1000', current_setting('statement_timeout')::interval * float8 '750'))::int::text END, true)

-- Limits the statement's lock waits to $1. The statement must restore lock_timeout from the column before.
-- part: bound
bound AS MATERIALIZED (
    SELECT current_setting('lock_timeout') AS before, {limit_lock_wait $1} AS during
)

-- The distinct consumers in an index that starts with that column. {1} has the form "X FROM …", where X
-- is the index's second column. The query skips from one consumer to the next, so its cost does not
-- depend on the number of messages.
-- part: consumers_by
(WITH RECURSIVE known(consumer) AS (
    (SELECT consumer FROM (SELECT consumer, {1}) AS n(consumer, x) ORDER BY consumer, x LIMIT 1)
    UNION ALL
    SELECT (SELECT consumer FROM (SELECT consumer, {1}) AS n(consumer, x) WHERE n.consumer > known.consumer ORDER BY consumer, x LIMIT 1)
    FROM known WHERE known.consumer IS NOT NULL)
 SELECT consumer FROM known WHERE consumer IS NOT NULL)

-- The distinct consumers in the table {1}.
-- part: consumers_of
{consumers_by message_id FROM {1}}

-- Like consumers_by, for the column topic.
-- part: topics_by
(WITH RECURSIVE known(topic) AS (
    (SELECT topic FROM (SELECT topic, {1}) AS n(topic, x) ORDER BY topic, x LIMIT 1)
    UNION ALL
    SELECT (SELECT topic FROM (SELECT topic, {1}) AS n(topic, x) WHERE n.topic > known.topic ORDER BY topic, x LIMIT 1)
    FROM known WHERE known.topic IS NOT NULL)
 SELECT topic FROM known WHERE topic IS NOT NULL)

-- Whether the row {1} of inbox_stored is in the indexes inbox_stored_failed and
-- inbox_stored_failed_key.
-- part: failed
({1}.last_error IS NOT NULL OR {is_retry_queue {1}.consumer})

-- Whether the row {1} is in the index inbox_stored_keyed or outbox_messages_keyed.
-- part: open_keyed
{1}.finished_at IS NULL AND {1}.ordering_key IS NOT NULL

-- When the row {1} can next be claimed. This is the last column of those indexes.
-- part: free_at
coalesce({1}.lease_until, {1}.due_at)

-- Whether the metadata of the row {1} marks its ID as generated, or names another ID. This is the
-- first column of inbox_stored_failed_key.
-- part: other_id
({1}.metadata LIKE '%"watermill-inbox-delivered":"%"generated_id_":true%' OR {1}.metadata LIKE '%"watermill-inbox-delivered":"%"inner_id_":%')

-- Restores the planner settings that use_indexes has changed.
--
-- Arguments: $1 the previous settings, as use_indexes returned them. The result is ignored.
-- mark_processed_one_restoring in inbox_dedup.sql repeats this list.
-- name: restore_settings
SELECT concat(set_config('jit', s[1], true), set_config('plan_cache_mode', s[2], true), set_config('enable_seqscan', s[3], true),
              set_config('enable_bitmapscan', s[4], true), set_config('enable_sort', s[5], true),
              set_config('max_parallel_workers_per_gather', s[6], true))
FROM string_to_array($1::text, ' ') AS s;
