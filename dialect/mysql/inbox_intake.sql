-- The statement of package intake, for MySQL and MariaDB.
-- The contracts are in ../postgres/inbox_intake.sql.

-- It counts statements, because MySQL's counters of rows include the temporary tables of a query. MySQL's
-- performance_schema omits the counters of statements.
-- name: count_writes
SHOW SESSION STATUS WHERE Variable_name IN ('Com_insert', 'Com_insert_select', 'Com_replace', 'Com_replace_select',
    'Com_update', 'Com_update_multi', 'Com_delete', 'Com_delete_multi', 'Com_load');
