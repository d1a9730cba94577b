-- Inbox statements for SQLite: deduplication, retention and startup checks. The library replaces
-- the default table names with the configured ones.
--
-- An inbox row is the deduplication record of a message in inbox_messages. Its state is 'p'
-- (processed), 'a' (accepted and not yet processed) or 'l' (being handled under a lease). Other
-- files also write this table; ../tables.go lists all statements that use it.

-- Inserts the inbox row of a message, unless the consumer already has a row with the same message
-- ID or idempotency key. Returns ('fresh', '') if the row was inserted, and no row otherwise.
--
-- Arguments:
--   ?1  lock wait timeout (ignored, but must not be NULL)
--   ?2  consumer
--   ?3  message ID
--   ?4  tenant
--   ?5  idempotency key or NULL
--   ?6  digest or NULL
--
-- A concurrent delivery waits for the database's write lock. The connection's busy timeout limits
-- the wait.
-- name: insert_inbox_row
INSERT INTO inbox_messages (consumer, message_id, tenant_id, idempotency_key, digest)
SELECT ?2, ?3, ?4, ?5, ?6 WHERE ?1 IS NOT NULL
ON CONFLICT DO NOTHING
RETURNING 'fresh', '';

-- Returns the state, message ID, tenant, idempotency key and digest of the inbox row that has the given
-- message ID or idempotency key. If two rows match, a row that is not leased is preferred, because the
-- handler of a leased row may still fail. After that, the row with the idempotency key is preferred.
--
-- Arguments: ?1 consumer, ?2 message ID, ?3 tenant, ?4 idempotency key or NULL.
-- name: find_inbox_row
SELECT state, message_id, tenant_id, idempotency_key, digest FROM (
    SELECT state, message_id, tenant_id, idempotency_key, digest, 0 AS by_key FROM inbox_messages WHERE consumer = ?1 AND message_id = ?2
    UNION ALL
    SELECT state, message_id, tenant_id, idempotency_key, digest, 1 FROM inbox_messages WHERE consumer = ?1 AND tenant_id = ?3 AND idempotency_key = ?4
)
ORDER BY state = 'l', by_key DESC
LIMIT 1;

-- Returns the state of a message's inbox row, or no row if there is none.
--
-- Arguments: ?1 consumer, ?2 message ID.
-- name: read_inbox_state
SELECT state FROM inbox_messages WHERE consumer = ?1 AND message_id = ?2;

-- Returns the sequence number, payload, metadata, tenant, idempotency key and digest of a dead message.
--
-- Arguments: ?1 consumer, ?2 message ID of the row.
-- name: find_dead_letter
SELECT seq, payload, metadata, tenant_id, idempotency_key, digest FROM inbox_stored WHERE consumer = ?1 AND message_id = ?2 AND +state = 'dead';

-- Returns a row if the consumer has an inbox row with both a tenant and an idempotency key.
--
-- Arguments: ?1 consumer.
-- name: has_tenant_keys
SELECT 1 FROM inbox_messages
WHERE consumer = ?1 AND tenant_id > '' AND idempotency_key IS NOT NULL
ORDER BY tenant_id, idempotency_key LIMIT 1;

-- Returns the isolation level of the current transaction, which is always serializable on SQLite.
-- name: read_isolation_level
SELECT 'serializable';

-- Returns the connection's busy timeout in milliseconds, which is how long it waits for the write
-- lock. Zero means that it does not wait. The second column is true if the database has no file that
-- another process could lock, as with :memory:.
-- name: read_busy_timeout
SELECT timeout, (SELECT file = '' FROM pragma_database_list WHERE name = 'main') FROM pragma_busy_timeout;
