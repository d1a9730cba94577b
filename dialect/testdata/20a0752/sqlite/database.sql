-- Questions about the database, for SQLite.

-- What works, and loses messages one day: the name of the check, the cause and the remedy.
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
