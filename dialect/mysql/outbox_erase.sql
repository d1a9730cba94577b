-- Statements that erase the data of outbox messages, for MySQL and MariaDB.
-- The contracts are in ../postgres/outbox_erase.sql.

-- part: newline
LOCATE(_utf8mb4 0x0A, o.last_error)

-- part: original
(o.state = 'forwarded' AND o.attempt = 0 AND o.topic LIKE '% (as it was %)' AND {newline} > 0)

-- name: find_chunk_end
SELECT seq FROM outbox_messages FORCE INDEX (PRIMARY) WHERE seq > $1 ORDER BY seq LIMIT 1 OFFSET $2;

-- name: list_rows_of_tenant
SELECT seq, message_id FROM outbox_messages FORCE INDEX (PRIMARY) WHERE seq > $1 AND seq <= $2 AND tenant_id = $3 ORDER BY seq;

-- name: lock_rows
SELECT o.seq FROM {seqs $2} {row outbox_messages} {lock o};

-- name: read_rows
SELECT o.seq, o.topic, o.message_id, o.tenant_id, o.state, COALESCE({original}, false), o.erased_at IS NOT NULL
FROM {seqs $1} {row outbox_messages};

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

-- name: find_attempts_topic
SELECT name FROM inbox_schema_attempts WHERE box = 'outbox' AND name > $1 ORDER BY name LIMIT 1;

-- name: find_attempts_chunk
SELECT min(message_id), max(message_id) FROM (
    SELECT message_id FROM inbox_schema_attempts WHERE box = 'outbox' AND name = $1 AND message_id > $2
    ORDER BY message_id LIMIT $3) AS chunk;

-- Selects the attempts of the topic $1, the message IDs $2 to $3, and the tenant $4. An empty tenant
-- matches any. The message IDs in the JSON array $5 are left out. DISTINCT makes the server parse that
-- array only once.
-- part: attempts
box = 'outbox' AND name = $1 AND message_id BETWEEN $2 AND $3 AND (LENGTH($4) = 0 OR tenant_id = $4)
    AND message_id NOT IN (SELECT id FROM (SELECT DISTINCT id FROM JSON_TABLE($5, '$[*]' COLUMNS (id VARBINARY(255) PATH '$')) AS g) AS spared)

-- name: count_attempts
SELECT count(*) FROM inbox_schema_attempts WHERE {attempts};

-- name: erase_attempts
DELETE FROM inbox_schema_attempts WHERE {attempts};

-- name: read_payloads
SELECT o.seq, o.payload FROM {seqs $1} {row outbox_messages};
