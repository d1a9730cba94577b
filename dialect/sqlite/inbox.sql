-- Inbox statements for SQLite: deduplication, retention and startup checks.
-- The contracts are in ../postgres/inbox.sql.

-- It returns ('fresh', '') if the row was inserted, and no row otherwise.
--
-- A concurrent delivery waits for the database's write lock. The connection's busy timeout limits the
-- wait.
-- name: insert_inbox_row
INSERT INTO inbox_messages (consumer, message_id, tenant_id, idempotency_key, digest)
SELECT ?2, ?3, ?4, ?5, ?6 WHERE ?1 IS NOT NULL
ON CONFLICT DO NOTHING
RETURNING 'fresh', '';

-- name: find_inbox_row
SELECT state, message_id, tenant_id, idempotency_key, digest FROM (
    SELECT state, message_id, tenant_id, idempotency_key, digest, 0 AS by_key FROM inbox_messages WHERE consumer = ?1 AND message_id = ?2
    UNION ALL
    SELECT state, message_id, tenant_id, idempotency_key, digest, 1 FROM inbox_messages WHERE consumer = ?1 AND tenant_id = ?3 AND idempotency_key = ?4
)
ORDER BY state = 'l', by_key DESC
LIMIT 1;

-- name: read_inbox_state
SELECT state FROM inbox_messages WHERE consumer = ?1 AND message_id = ?2;

-- name: find_dead_letter
SELECT seq, payload, metadata, tenant_id, idempotency_key, digest FROM inbox_stored WHERE consumer = ?1 AND message_id = ?2 AND +state = 'dead';

-- name: has_tenant_keys
SELECT 1 FROM inbox_messages
WHERE consumer = ?1 AND tenant_id > '' AND idempotency_key IS NOT NULL
ORDER BY tenant_id, idempotency_key LIMIT 1;

-- Every transaction is serializable on SQLite.
-- name: read_isolation_level
SELECT 'serializable';

-- Returns the connection's busy timeout in milliseconds, which is how long it waits for the write
-- lock. Zero means that it does not wait. The second column is true if the database has no file that
-- another process could lock, as with :memory:.
-- name: read_busy_timeout
SELECT timeout, (SELECT file = '' FROM pragma_database_list WHERE name = 'main') FROM pragma_busy_timeout;
