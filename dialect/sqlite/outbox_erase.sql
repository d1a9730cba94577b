-- Statements that erase the data of outbox messages, for SQLite.
-- The contracts are in ../postgres/outbox_erase.sql.

-- part: newline
instr(o.last_error, char(10))

-- part: original
(o.state = 'forwarded' AND o.attempt = 0 AND o.topic LIKE '% (as it was %)' AND {newline} > 0)

-- name: find_chunk_end
SELECT seq FROM outbox_messages AS o WHERE {seq o} > ?1 ORDER BY seq LIMIT 1 OFFSET ?2;

-- name: list_rows_of_tenant
SELECT seq, message_id FROM outbox_messages AS o WHERE {seq o} > ?1 AND seq <= ?2 AND CAST(tenant_id AS TEXT) = ?3 ORDER BY seq;

-- name: read_rows
SELECT o.seq, o.topic, o.message_id, o.tenant_id, o.state, coalesce({original}, false), o.erased_at IS NOT NULL
FROM outbox_messages AS o WHERE {listed ?1};

-- name: erase_rows
UPDATE outbox_messages AS o
SET payload = x'', metadata = '{}', content_type = NULL, source = NULL, ordering_key = NULL,
    last_error = CASE WHEN {original} THEN substr(o.last_error, 1, {newline}) WHEN o.last_error IS NOT NULL THEN '' END,
    outage_error = NULL, outage_since = NULL, outage_seen_at = NULL, erased_at = {now},
    state = CASE o.state WHEN 'forwarded' THEN o.state ELSE 'canceled' END,
    finished_at = CASE WHEN o.state IN ('forwarded', 'canceled') THEN o.finished_at ELSE {now} END,
    lease_token = NULL, lease_owner = NULL, lease_until = NULL
WHERE {listed ?1};

-- name: find_attempts_topic
SELECT name FROM inbox_schema_attempts WHERE box = 'outbox' AND name > ?1 ORDER BY name LIMIT 1;

-- name: find_attempts_chunk
SELECT min(message_id), max(message_id) FROM (
    SELECT message_id FROM inbox_schema_attempts WHERE box = 'outbox' AND name = ?1 AND message_id > ?2
    ORDER BY message_id LIMIT ?3) AS chunk;

-- part: attempts
box = 'outbox' AND {selective name = ?1} AND message_id BETWEEN ?2 AND ?3 AND (?4 = '' OR tenant_id = ?4)
    AND message_id NOT IN (SELECT value FROM json_each(?5))

-- name: count_attempts
SELECT count(*) FROM inbox_schema_attempts WHERE {attempts};

-- name: erase_attempts
DELETE FROM inbox_schema_attempts WHERE {attempts};

-- name: read_payloads
SELECT o.seq, o.payload FROM outbox_messages AS o WHERE {listed ?1};
