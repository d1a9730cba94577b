-- Statements that inspect the database's configuration, for SQLite.
-- The contracts are in ../postgres/database.sql.

-- It returns the problems that do not prevent startup but can lose messages later.
-- name: list_warnings
SELECT 'durability',
       'synchronous is NORMAL in WAL mode: a power failure can lose the committed work of messages that were already acked',
       'open the database with _pragma=synchronous(FULL)'
FROM pragma_synchronous, pragma_database_list AS d
WHERE d.name = 'main' AND d.file <> '' AND synchronous = 1 AND (SELECT journal_mode FROM pragma_journal_mode) = 'wal'
UNION ALL
SELECT 'durability',
       'synchronous is OFF: a power failure can corrupt the database or lose committed transactions',
       'open the database with _pragma=synchronous(FULL)'
FROM pragma_synchronous, pragma_database_list AS d
WHERE d.name = 'main' AND d.file <> '' AND synchronous = 0;

-- Every transaction is serializable on SQLite.
-- name: read_isolation_level
SELECT 'serializable';
