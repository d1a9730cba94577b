-- Statements of the inbox, for MySQL and MariaDB. What they take and return, says inbox.sql of Postgres; parts.sql has what they
-- share with others. The table names are the defaults; the library puts the configured ones in their place.
--
-- Statements of other files write inbox_messages as well: ../tables.go lists them all.

-- part: table
inbox_stored

-- Stages one row, and one of the idempotency key behind it, as batches do. A second delivery of the same message waits here, on the primary
-- key, until the first one has ended, at most innodb_lock_wait_timeout. Plain INSERT, because IGNORE would cut ids, and so take two
-- messages for one; and MariaDB 11 refuses one that has looked for the row and waited.
-- name: begin
INSERT INTO inbox_messages (consumer, message_id, tenant_id, idempotency_key, state, owner)
SELECT CAST($2 AS BINARY), CAST($3 AS BINARY), CAST($4 AS BINARY), CAST($5 AS BINARY), 'p', NULL
UNION ALL
SELECT CAST($2 AS BINARY), {key CAST($4 AS BINARY), 0x00, CAST($5 AS BINARY)}, '', NULL, 'k', CAST($3 AS BINARY) FROM DUAL WHERE $5 IS NOT NULL
RETURNING 'fresh', '';

-- name: find
SELECT state FROM (
    SELECT state FROM inbox_messages WHERE consumer = $1 AND message_id = $2
    UNION ALL
    SELECT m.state FROM inbox_messages AS k FORCE INDEX (PRIMARY)
    STRAIGHT_JOIN inbox_messages AS m FORCE INDEX (PRIMARY) ON m.consumer = k.consumer AND m.message_id = k.owner
    WHERE k.consumer = $1 AND k.message_id = {key $3, 0x00, $4}
) AS found
ORDER BY state = 'l'
LIMIT 1;

-- name: find_first
SELECT state, message_id FROM (
    SELECT state, message_id FROM inbox_messages WHERE consumer = $1 AND message_id = $2
    UNION ALL
    SELECT m.state, m.message_id FROM inbox_messages AS k FORCE INDEX (PRIMARY)
    STRAIGHT_JOIN inbox_messages AS m FORCE INDEX (PRIMARY) ON m.consumer = k.consumer AND m.message_id = k.owner
    WHERE k.consumer = $1 AND k.message_id = {key $3, 0x00, $4}
) AS found
ORDER BY state = 'l'
LIMIT 1;

-- name: exists
SELECT state FROM inbox_messages WHERE consumer = $1 AND message_id = $2;

-- A short form of the consumer and idempotency key in {1}. A collision only keeps a row longer.
-- part: key_hash
CRC32(CONCAT_WS(' ', {1}))

-- The keys of dead and retrying messages are read only if the chunk has an idempotency key. If the server truncates their list
-- at max_allowed_packet, no row with a key is deleted.
-- name: purge
SELECT COUNT(idempotency_key) > 0 INTO @inbox_keyed FROM (
    SELECT idempotency_key FROM inbox_messages AS h FORCE INDEX (inbox_messages_age)
    WHERE state = 'p' AND recorded_at < {now} - $1 AND {not_stored_formerly} ORDER BY recorded_at LIMIT $2) AS chunk;
{whole} SELECT JSON_ARRAYAGG({key_hash {last_segment u.consumer}, u.idempotency_key}), COUNT(*) INTO @inbox_needed, @inbox_count FROM (
    SELECT consumer, message_id, idempotency_key FROM inbox_stored FORCE INDEX (inbox_stored_finished) WHERE @inbox_keyed AND state = 'dead'
    UNION ALL
    SELECT {owner o.consumer}, o.message_id, o.idempotency_key FROM {each_consumer inbox_stored FORCE INDEX FOR GROUP BY (inbox_stored_id)}
    STRAIGHT_JOIN inbox_stored AS o FORCE INDEX (inbox_stored_id) ON o.consumer = k.consumer WHERE @inbox_keyed AND {is_retry_queue k.consumer}
) AS u WHERE u.idempotency_key IS NOT NULL AND {taken u.consumer, u.message_id} IS NULL;
SET @inbox_keyed = @inbox_keyed AND COALESCE(JSON_LENGTH(@inbox_needed), 0) = @inbox_count;
{whole} SELECT {as_messages} INTO @inbox_gone
FROM (SELECT consumer, message_id FROM inbox_messages AS h FORCE INDEX (inbox_messages_age)
      WHERE state = 'p' AND recorded_at < {now} - $1 AND {not_stored_formerly}
        AND (idempotency_key IS NULL OR @inbox_keyed AND (
            SELECT 1 FROM (SELECT DISTINCT g.hash FROM JSON_TABLE(@inbox_needed, '$[*]' COLUMNS (hash BIGINT PATH '$')) AS g) AS needed
            WHERE needed.hash = {key_hash {last_segment consumer}, idempotency_key}) IS NULL)
      ORDER BY recorded_at LIMIT $2 FOR UPDATE SKIP LOCKED) AS old;
DELETE m, k FROM {found @inbox_gone} STRAIGHT_JOIN inbox_messages AS m {of_found m}
{with_key};
SELECT UNHEX(g.consumer), UNHEX(g.id) FROM {found @inbox_gone};

-- name: purge_numbers
{purge_numbers};

-- name: purge_stored
{whole} SELECT JSON_ARRAYAGG(seq) INTO @inbox_gone
FROM (SELECT seq FROM inbox_stored FORCE INDEX (inbox_stored_finished)
      WHERE state = $1 AND finished_at < {now} - $2 ORDER BY finished_at LIMIT $3 FOR UPDATE SKIP LOCKED) AS old;
DELETE o FROM {seqs @inbox_gone} {row inbox_stored};

-- name: version
SELECT MAX(version) FROM inbox_schema;

-- The isolation level of this connection.
-- name: isolation
SELECT LOWER(REPLACE(/*!80000 @@transaction_isolation *//*M! @@tx_isolation */, '-', ' '));

-- Whether the tables are there, with their columns. It reads no row.
-- name: probe
SELECT m.recorded_at, m.state, m.consumer, m.message_id, m.tenant_id, m.idempotency_key, m.receipt, m.lease_until, m.owner,
       s.seq, s.consumer, s.topic, s.message_id, s.tenant_id, s.idempotency_key, s.ordering_key, s.payload, s.metadata,
       s.content_type, s.source, s.occurred_at, s.due_at, s.state, s.attempt, s.rejections, s.lease_owner, s.receipt,
       s.lease_until, s.last_error, s.finished_at, s.lane,
       f.consumer, f.message_id, f.topic, f.attempts, f.last_error, f.first_failed_at, f.last_failed_at, n.id
FROM inbox_messages AS m, inbox_stored AS s, inbox_failures AS f, inbox_stored_numbers AS n WHERE false;
