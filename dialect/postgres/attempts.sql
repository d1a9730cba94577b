-- Statements for the errors of each message's last attempts, for PostgreSQL.
--
-- Entries are written in the transaction that records a failure, so the statements that write them
-- avoid waiting for locks. The box is 'inbox' or 'outbox', and the name is a consumer or topic.

-- Fails instead of waiting if the table is locked, for example by VACUUM FULL.
-- name: lock_attempts_table
LOCK TABLE inbox_schema_attempts IN ROW EXCLUSIVE MODE NOWAIT;

-- Adds an inbox entry for each message. Returns the name and message ID of those that may now have too
-- many entries.
--
-- At Serializable, the entries are not counted, because reading them would make the transactions of
-- different messages abort each other. The purge then deletes the excess entries when they expire.
--
-- Arguments: $1 JSON array of {consumer, id, number, tenant, error}, with distinct messages, $2 entries to keep.
-- name: insert_inbox_attempts
WITH added AS (
    INSERT INTO inbox_schema_attempts (box, name, message_id, failed_at, attempt, tenant_id, error_text)
    SELECT 'inbox', g.consumer, g.id, clock_timestamp(), g.number, g.tenant, g.error
    FROM json_to_recordset($1::text::json) AS g(consumer text, id text, number int, tenant text, error text)
    RETURNING name, message_id
)
SELECT name, message_id FROM added AS g
WHERE current_setting('transaction_isolation') <> 'serializable'
  AND (SELECT count(*) FROM inbox_schema_attempts AS a WHERE a.box = 'inbox' AND a.name = g.name AND a.message_id = g.message_id) >= $2::int;

-- Adds an entry for each outbox row that this transaction has rejected. Returns the name and message
-- ID of the messages that may now have too many entries.
--
-- Arguments: $1 JSON array of sequence numbers, $2 entries to keep.
-- name: insert_outbox_attempts
WITH added AS (
    INSERT INTO inbox_schema_attempts (box, name, message_id, failed_at, attempt, tenant_id, error_text)
    SELECT 'outbox', topic, message_id, clock_timestamp(), rejections, tenant_id, last_error FROM outbox_messages
    WHERE seq = ANY (ARRAY(SELECT json_array_elements_text($1::text::json)::bigint))
    ON CONFLICT DO NOTHING RETURNING name, message_id
)
SELECT name, message_id FROM added AS g
WHERE (SELECT count(*) FROM inbox_schema_attempts AS a WHERE a.box = 'outbox' AND a.name = g.name AND a.message_id = g.message_id) >= $2::int;

-- Deletes all but the newest entries of messages. Locked entries are skipped.
--
-- Arguments: $1 box, $2 JSON array of {name, id}, $3 entries to keep.
-- name: trim_attempts
DELETE FROM inbox_schema_attempts
WHERE ctid = ANY (ARRAY(
    SELECT ctid FROM inbox_schema_attempts
    WHERE ctid = ANY (ARRAY(
        SELECT old.ctid FROM json_to_recordset($2::text::json) AS g(name text, id text), LATERAL (
            SELECT a.ctid FROM inbox_schema_attempts AS a WHERE a.box = $1::text AND a.name = g.name AND a.message_id BETWEEN g.id AND g.id
            ORDER BY a.message_id DESC, a.failed_at DESC OFFSET $3::int) AS old))
    FOR UPDATE SKIP LOCKED));

-- Returns the attempt number, time and error of a message's entries, newest first.
--
-- Arguments: $1 box, $2 name, $3 message ID, $4 maximum number of entries.
-- name: list_attempts
SELECT attempt, (extract(epoch FROM failed_at) * 1000000)::bigint, error_text FROM inbox_schema_attempts
WHERE box = $1::text AND name = $2::text AND message_id BETWEEN $3::text AND $3::text ORDER BY message_id DESC, failed_at DESC LIMIT $4::int;
