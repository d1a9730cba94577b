-- The statement that detects the indexes of migration 5, for MySQL and MariaDB.
--
-- A hint that names a missing index is an error. Only claim_due_keys and the statements named
-- NAME_indexed may therefore name these indexes.

-- Ends a query for the usable indexes of the table {1}, with one row per index.
-- part: indexes_of
{index_columns {1}} AND seq_in_index = 1 /*!80000 AND is_visible = 'YES' *//*M! AND ignored = 'NO' */

-- Reports whether the indexes of migration 5 exist. A table is ignored if the user has no privileges
-- on it, because a service may use only the inbox or only the outbox.
-- name: has_indexes
SELECT COALESCE(i.complete AND o.complete, i.complete, o.complete, false)
FROM (SELECT SUM(index_name IN ({name_of inbox_stored_time}, {name_of inbox_stored_listed}, {name_of inbox_stored_failed},
                                {name_of inbox_stored_failed_key})) = 4 AS complete {indexes_of inbox_stored}) AS i
JOIN (SELECT SUM(index_name IN ({name_of outbox_messages_time}, {name_of outbox_messages_listed},
                                {name_of outbox_messages_topic})) = 3 AS complete {indexes_of outbox_messages}) AS o;
