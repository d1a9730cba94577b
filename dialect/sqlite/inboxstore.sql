-- Statements with which package inboxstore checks the database at startup, for SQLite.
-- The contracts are in ../postgres/inboxstore.sql.

-- Returns the connection's busy timeout in milliseconds, which is how long it waits for the write
-- lock. Zero means that it does not wait. The second column is true if the database has no file that
-- another process could lock, as with :memory:.
-- name: read_busy_timeout
SELECT timeout, (SELECT file = '' FROM pragma_database_list WHERE name = 'main') FROM pragma_busy_timeout;
