-- Statements that erase the data of outbox messages, for PostgreSQL.
--
-- Unless a comment says otherwise, the only argument is a JSON array of sequence numbers.

-- The position of the first newline in the last error of the row o.
-- part: newline
strpos(o.last_error, chr(10))

-- Whether the row o is the original of an edited message; see inbox_operator.sql. The first line of its last
-- error is the editor's name.
-- part: original
(o.state = 'forwarded' AND o.attempt = 0 AND o.topic LIKE '% (as it was %)' AND {newline} > 0)

-- Whether the row o is in {1}, a JSON array of sequence numbers.
-- part: listed
o.seq = ANY (ARRAY(SELECT r::text::bigint FROM json_array_elements({1}::text::json) AS r))

-- Returns the last sequence number of a chunk of rows, or no row if the table ends before it.
--
-- Arguments: $1 sequence number after which the chunk starts, $2 chunk size minus 1.
-- name: find_chunk_end
SELECT seq FROM outbox_messages WHERE seq > $1::bigint ORDER BY seq LIMIT 1 OFFSET $2::int;

-- Returns the sequence number and message ID of a tenant's rows in a chunk.
--
-- Arguments: $1 sequence number after which the chunk starts, $2 its last number, $3 tenant.
-- name: list_rows_of_tenant
SELECT seq, message_id FROM outbox_messages WHERE seq > $1::bigint AND seq <= $2::bigint AND tenant_id = $3::text ORDER BY seq;

-- Locks rows in sequence order, and restores lock_timeout. The result is ignored.
--
-- Arguments: $1 lock wait timeout, such as '5000ms', $2 JSON array of sequence numbers.
-- name: lock_rows
WITH {bound}
SELECT n, set_config('lock_timeout', (SELECT before FROM bound), true)
FROM (SELECT count(*) AS n FROM (SELECT o.seq FROM bound, outbox_messages AS o WHERE {listed $2} ORDER BY o.seq FOR UPDATE OF o) AS locked) AS counted;

-- Returns what an erasure must know about each row.
--
-- Columns: sequence number, topic, message ID, tenant, state, original and erased.
-- name: read_rows
SELECT o.seq, o.topic, o.message_id, o.tenant_id, o.state, coalesce({original}, false), o.erased_at IS NOT NULL
FROM outbox_messages AS o WHERE {listed $1};

-- Removes the data of rows, and cancels those that are unfinished or dead. The last error becomes empty
-- instead of NULL, because it proves that the message was passed to a publisher.
-- name: erase_rows
UPDATE outbox_messages AS o
SET payload = '', metadata = '{}', content_type = NULL, source = NULL, ordering_key = NULL,
    last_error = CASE WHEN {original} THEN substr(o.last_error, 1, {newline}) WHEN o.last_error IS NOT NULL THEN '' END,
    outage_error = NULL, outage_since = NULL, outage_seen_at = NULL, erased_at = now(),
    state = CASE o.state WHEN 'forwarded' THEN o.state ELSE 'canceled' END,
    finished_at = CASE WHEN o.state IN ('forwarded', 'canceled') THEN o.finished_at ELSE now() END,
    lease_token = NULL, lease_owner = NULL, lease_until = NULL
WHERE {listed $1};

-- Returns the next topic that has recorded attempts, or no row.
--
-- Arguments: $1 the previous topic, or ''.
-- name: find_attempts_topic
SELECT name FROM inbox_schema_attempts WHERE box = 'outbox' AND name > $1::text ORDER BY name LIMIT 1;

-- Returns the first and last message ID of a chunk of a topic's attempts, or NULLs at the end.
--
-- Arguments: $1 topic, $2 message ID after which the chunk starts, $3 chunk size.
-- name: find_attempts_chunk
SELECT min(message_id), max(message_id) FROM (
    SELECT message_id FROM inbox_schema_attempts WHERE box = 'outbox' AND name = $1::text AND message_id > $2::text
    ORDER BY message_id LIMIT $3::int) AS chunk;

-- Selects the attempts of the topic $1, the message IDs $2 to $3, and the tenant $4. An empty tenant
-- matches any. The message IDs in the JSON array $5 are left out.
-- part: attempts
box = 'outbox' AND name = $1::text AND message_id BETWEEN $2::text AND $3::text AND ($4::text = '' OR tenant_id = $4::text)
    AND message_id NOT IN (SELECT json_array_elements_text($5::text::json))

-- Counts recorded attempts.
--
-- Arguments: see the part named attempts.
-- name: count_attempts
SELECT count(*) FROM inbox_schema_attempts WHERE {attempts};

-- Deletes recorded attempts.
--
-- Arguments: see the part named attempts.
-- name: erase_attempts
DELETE FROM inbox_schema_attempts WHERE {attempts};

-- Returns the payloads of rows, which identify their copies in the inbox.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: read_payloads
SELECT o.seq, o.payload FROM outbox_messages AS o WHERE {listed $1};
