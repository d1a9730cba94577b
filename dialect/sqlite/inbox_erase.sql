-- Statements that erase the data of inbox messages, for SQLite. Erasing also uses the
-- statements of inbox_cancel.sql and find.sql.
--
-- No index starts with the tenant, so the scan statements read a table in pages. The first three return
-- every row of a page with these columns: sequence number or 0, consumer or queue name, message ID,
-- and 1 if the row belongs to the tenant $1. A row without a tenant has the tenant of its inbox row.

-- Further arguments: ?2 sequence number after which the page starts, ?3 page size.
--
-- A fifth column holds the metadata of an unfinished or dead row that has neither a tenant nor an
-- inbox row, and is otherwise NULL. Custom dialects may have scan_stored instead, without that column.
-- A row that is stripped and erased is not selected, so that a repeated erasure does not visit it.
-- name: scan_messages
SELECT o.seq, o.consumer, o.message_id,
       CASE WHEN o.finished_at = 0 AND (SELECT k.erased_at FROM inbox_stored_marks AS k WHERE k.seq = o.seq) IS NOT NULL THEN 0
            WHEN coalesce(nullif(o.tenant_id, ''), (
           SELECT m.tenant_id FROM inbox_messages AS m
           WHERE m.consumer = substr({owner o.consumer}, 1, instr(o.consumer || ' (as it was ', ' (as it was ') - 1) AND m.message_id = o.message_id)) = ?1 THEN 1 ELSE 0 END,
       CASE WHEN o.state <> 'processed' AND o.tenant_id = ''
                 AND (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = {owner o.consumer} AND m.message_id = o.message_id) IS NULL THEN o.metadata END
FROM inbox_stored AS o WHERE {seq o} > ?2 ORDER BY o.seq LIMIT ?3;

-- Further arguments: ?2 consumer and ?3 message ID after which the page starts, ?4 page size.
-- name: scan_failures
SELECT 0, f.consumer, f.message_id,
       (SELECT count(*) FROM inbox_messages AS m WHERE m.consumer = f.consumer AND m.message_id = f.message_id AND m.tenant_id = ?1)
FROM inbox_failures AS f WHERE (f.consumer, f.message_id) > (?2, ?3)
ORDER BY f.consumer, f.message_id LIMIT ?4;

-- Returns one row per message. The arguments are those of scan_failures.
-- name: scan_attempts
SELECT 0, a.name, a.message_id,
       max(CASE WHEN coalesce(nullif(a.tenant_id, ''), (
           SELECT m.tenant_id FROM inbox_messages AS m WHERE m.consumer = a.name AND m.message_id = a.message_id)) = ?1 THEN 1 ELSE 0 END)
FROM inbox_schema_attempts AS a WHERE a.box = 'inbox' AND (a.name, a.message_id) > (?2, ?3)
GROUP BY a.box, a.name, a.message_id ORDER BY a.box, a.name, a.message_id LIMIT ?4;

-- Returns a page of inbox rows. Columns: consumer, message ID, and the tenant if the message is
-- processed, or else NULL.
--
-- Arguments: ?1 consumer and ?2 message ID after which the page starts, ?3 page size.
-- name: scan_processed
SELECT m.consumer, m.message_id, CASE WHEN m.state = 'p' THEN m.tenant_id END
FROM inbox_messages AS m WHERE (m.consumer, m.message_id) > (?1, ?2)
ORDER BY m.consumer, m.message_id LIMIT ?3;

-- Counts the recorded attempts of a message ID. Columns: consumer, tenant and count. Like the
-- statements in find.sql, it skips from one consumer to the next in the index.
--
-- Arguments: ?1 message ID.
-- name: count_attempts
WITH RECURSIVE names(name) AS (
    SELECT min(name) FROM inbox_schema_attempts WHERE box = 'inbox'
    UNION ALL
    SELECT (SELECT min(a.name) FROM inbox_schema_attempts AS a WHERE a.box = 'inbox' AND a.name > k.name) FROM names AS k WHERE k.name IS NOT NULL
)
SELECT a.name, a.tenant_id, count(*)
FROM names AS k CROSS JOIN inbox_schema_attempts AS a ON a.box = 'inbox' AND a.name = k.name AND a.message_id = ?1
GROUP BY a.name, a.tenant_id;

-- Deletes the recorded attempts of a message, except those of other tenants.
--
-- Arguments: ?1 consumer, ?2 message ID, ?3 tenant, or '' for any.
-- name: delete_attempts
DELETE FROM inbox_schema_attempts
WHERE box = 'inbox' AND name = ?1 AND {selective message_id = ?2} AND (length(?3) = 0 OR tenant_id IN ('', ?3));

-- Like delete_attempts, but deletes only the attempts whose tenant is exactly ?3.
-- name: delete_tenant_attempts
DELETE FROM inbox_schema_attempts WHERE box = 'inbox' AND name = ?1 AND {selective message_id = ?2} AND tenant_id = ?3;

-- Removes the data of a locked, processed row.
--
-- Arguments: ?1 sequence number, ?2 the editor's line for the original of an edited message, or NULL.
-- name: erase
UPDATE inbox_stored
SET payload = x'', metadata = '{}', content_type = NULL, source = NULL, ordering_key = NULL, last_error = ?2
WHERE seq = ?1;

-- Arguments: ?1 sequence number.
-- name: mark_erased
INSERT INTO inbox_stored_marks (seq, erased_at) VALUES (?1, {now})
ON CONFLICT (seq) DO UPDATE SET erased_at = excluded.erased_at;

-- Inserts a stripped row (see strip in inbox_cancel.sql) for each listed message that is processed and
-- has no row in its consumer's main queue. Returns the sequence numbers of the new rows.
--
-- Arguments: ?1 JSON array of {consumer, id}.
-- name: insert_stripped
INSERT INTO inbox_stored (consumer, message_id, tenant_id, state, topic, payload, metadata, finished_at)
SELECT m.consumer, m.message_id, m.tenant_id, 'processed', '', x'', '{}', 0
FROM json_each(?1) AS g CROSS JOIN inbox_messages AS m ON m.consumer = g.value ->> 'consumer' AND {selective m.message_id = g.value ->> 'id'}
WHERE m.state = 'p'
ON CONFLICT (consumer, message_id) DO NOTHING
RETURNING seq;

-- Marks the rows of insert_stripped as erased. It replaces the mark of a deleted row with the same number.
--
-- Arguments: ?1 JSON array of sequence numbers.
-- name: mark_stripped
INSERT OR REPLACE INTO inbox_stored_marks (seq, erased_at) SELECT value, {now} FROM json_each(?1);

-- Returns a row's payload, which identifies the copy of an outbox message.
--
-- Arguments: ?1 sequence number.
-- name: payload
SELECT payload FROM inbox_stored WHERE seq = ?1;
