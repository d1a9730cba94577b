-- Statements that inspect the database's configuration, for SQLite.

-- Returns one row for each configuration problem that does not prevent startup but can lose
-- messages later. The columns are the check name, the cause and the remedy. The router logs these
-- rows at startup, and `watermill-inbox check` prints them.
-- name: warnings
SELECT 'durability',
       'synchronous is NORMAL, with a WAL: a power cut takes back the work of messages that were acknowledged just before',
       'open the database with _pragma=synchronous(FULL)'
FROM pragma_synchronous, pragma_database_list AS d
WHERE d.name = 'main' AND d.file <> '' AND synchronous = 1 AND (SELECT journal_mode FROM pragma_journal_mode) = 'wal'
UNION ALL
SELECT 'durability',
       'synchronous is OFF: a power cut may damage the database, or take back what was acknowledged',
       'open the database with _pragma=synchronous(FULL)'
FROM pragma_synchronous, pragma_database_list AS d
WHERE d.name = 'main' AND d.file <> '' AND synchronous = 0;
