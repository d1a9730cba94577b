-- Statements that inspect the database's configuration, for SQLite.

-- Checks for known configuration problems. Returns one row for each problem found that does not
-- prevent startup but can lose messages later. The columns are the check name, the cause and the
-- remedy. The router logs these rows at startup, and `watermill-inbox check` prints them.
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
