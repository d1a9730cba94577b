-- Statements that erase the data of outbox messages, for MySQL and MariaDB.
--
-- Unless a comment says otherwise, the only argument is a JSON array of sequence numbers.

-- The position of the first newline in the last error of the row o.
-- part: newline
LOCATE(_utf8mb4 0x0A, o.last_error)

-- Whether the row o is the original of an edited message; see edit.sql. The first line of its last
-- error is the editor's name.
-- part: original
(o.state = 'forwarded' AND o.attempt = 0 AND o.topic LIKE '% (as it was %)' AND {newline} > 0)

-- Returns the last sequence number of a chunk of rows, or no row if the table ends before it.
--
-- Arguments: $1 sequence number after which the chunk starts, $2 chunk size minus 1.
-- name: find_chunk_end
SELECT seq FROM outbox_messages FORCE INDEX (PRIMARY) WHERE seq > $1 ORDER BY seq LIMIT 1 OFFSET $2;

-- Returns the sequence number and message ID of a tenant's rows in a chunk.
--
-- Arguments: $1 sequence number after which the chunk starts, $2 its last number, $3 tenant.
-- name: list_rows_of_tenant
SELECT seq, message_id FROM outbox_messages FORCE INDEX (PRIMARY) WHERE seq > $1 AND seq <= $2 AND tenant_id = $3 ORDER BY seq;

-- Locks rows in sequence order. The result is ignored.
--
-- Arguments: $1 lock wait timeout (ignored), $2 JSON array of sequence numbers.
-- name: lock_rows
SELECT o.seq FROM {seqs $2} {row outbox_messages} {lock o};

-- Columns: sequence number, topic, message ID, tenant, state, original and erased.
-- name: read_rows
SELECT o.seq, o.topic, o.message_id, o.tenant_id, o.state, COALESCE({original}, false), o.erased_at IS NOT NULL
FROM {seqs $1} {row outbox_messages};

-- Removes the data of rows, and cancels those that are unfinished or dead. The last error becomes empty
-- instead of NULL, because it proves that the message was passed to a publisher.
--
-- The cancellation is a separate step, because an assignment in a multi-table UPDATE may read a column
-- that the same statement has already changed.
-- name: erase_rows
UPDATE {seqs $1} {row outbox_messages}
SET o.payload = '', o.metadata = '{}', o.content_type = NULL, o.source = NULL, o.ordering_key = NULL, o.lane = NULL,
    o.last_error = CASE WHEN {original} THEN SUBSTR(o.last_error, 1, {newline}) WHEN o.last_error IS NOT NULL THEN '' END,
    o.outage_error = NULL, o.outage_since = NULL, o.outage_seen_at = NULL, o.erased_at = {now};
UPDATE {seqs $1} {row outbox_messages}
SET o.state = 'canceled', o.finished_at = {now}, {unleased}
WHERE o.state NOT IN ('forwarded', 'canceled');

-- Returns the next topic that has recorded attempts, or no row.
--
-- Arguments: $1 the previous topic, or ''.
-- name: find_attempts_topic
SELECT name FROM inbox_schema_attempts WHERE box = 'outbox' AND name > $1 ORDER BY name LIMIT 1;

-- Returns the first and last message ID of a chunk of a topic's attempts, or NULLs at the end.
--
-- Arguments: $1 topic, $2 message ID after which the chunk starts, $3 chunk size.
-- name: find_attempts_chunk
SELECT min(message_id), max(message_id) FROM (
    SELECT message_id FROM inbox_schema_attempts WHERE box = 'outbox' AND name = $1 AND message_id > $2
    ORDER BY message_id LIMIT $3) AS chunk;

-- Selects the attempts of the topic $1, the message IDs $2 to $3, and the tenant $4. An empty tenant
-- matches any. The message IDs in the JSON array $5 are left out. DISTINCT makes the server parse that array only once.
-- part: attempts
box = 'outbox' AND name = $1 AND message_id BETWEEN $2 AND $3 AND (LENGTH($4) = 0 OR tenant_id = $4)
    AND message_id NOT IN (SELECT id FROM (SELECT DISTINCT id FROM JSON_TABLE($5, '$[*]' COLUMNS (id VARBINARY(255) PATH '$')) AS g) AS spared)

-- Arguments: see the part named attempts.
-- name: count_attempts
SELECT count(*) FROM inbox_schema_attempts WHERE {attempts};

-- Arguments: see the part named attempts.
-- name: erase_attempts
DELETE FROM inbox_schema_attempts WHERE {attempts};

-- Returns the payloads of rows, which identify their copies in the inbox.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: read_payloads
SELECT o.seq, o.payload FROM {seqs $1} {row outbox_messages};
