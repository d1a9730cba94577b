-- Statements that erase the data of inbox messages, for MySQL and MariaDB. Erasing also uses the
-- statements of inbox_cancel.sql and find.sql.
--
-- No index starts with the tenant, so the three scan statements read a table in pages. They return
-- every row of a page with these columns: sequence number or 0, consumer or queue name, message ID,
-- and 1 if the row belongs to the tenant $1. A row without a tenant has the tenant of its inbox row.

-- Further arguments: $2 sequence number after which the page starts, $3 page size.
--
-- A fifth column holds the metadata of an unfinished or dead row that has neither a tenant nor an
-- inbox row, and is otherwise NULL. Custom dialects may have scan_stored instead, without that column.
-- name: scan_messages
SELECT o.seq, o.consumer, o.message_id,
       CASE WHEN COALESCE(NULLIF(o.tenant_id, ''), (
           SELECT m.tenant_id FROM inbox_messages AS m
           WHERE m.consumer = SUBSTRING_INDEX({owner o.consumer}, ' (as it was ', 1) AND m.message_id = o.message_id)) = $1 THEN 1 ELSE 0 END,
       CASE WHEN o.state <> 'processed' AND o.tenant_id = ''
                 AND (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = {owner o.consumer} AND m.message_id = o.message_id) IS NULL THEN o.metadata END
FROM inbox_stored AS o FORCE INDEX (PRIMARY) WHERE o.seq > $2 ORDER BY o.seq LIMIT $3;

-- Further arguments: $2 consumer and $3 message ID after which the page starts, $4 page size.
-- name: scan_failures
SELECT 0, f.consumer, f.message_id,
       (SELECT COUNT(*) FROM inbox_messages AS m WHERE m.consumer = f.consumer AND m.message_id = f.message_id AND m.tenant_id = $1)
FROM inbox_failures AS f FORCE INDEX (PRIMARY) WHERE (f.consumer > $2 OR f.consumer = $2 AND f.message_id > $3)
ORDER BY f.consumer, f.message_id LIMIT $4;

-- Returns one row per message. The arguments are those of scan_failures.
-- name: scan_attempts
SELECT 0, a.name, a.message_id,
       MAX(CASE WHEN COALESCE(NULLIF(a.tenant_id, ''), (
           SELECT m.tenant_id FROM inbox_messages AS m WHERE m.consumer = a.name AND m.message_id = a.message_id)) = $1 THEN 1 ELSE 0 END)
FROM inbox_schema_attempts AS a FORCE INDEX (PRIMARY) WHERE a.box = 'inbox' AND (a.name > $2 OR a.name = $2 AND a.message_id > $3)
GROUP BY a.box, a.name, a.message_id ORDER BY a.box, a.name, a.message_id LIMIT $4;

-- Counts the recorded attempts of a message ID. Columns: consumer, tenant and count. Like the
-- statements in find.sql, it skips from one consumer to the next in the index.
--
-- Arguments: $1 message ID.
-- name: count_attempts
{whole} WITH RECURSIVE walk (previous, name) AS (
    SELECT MIN(name), MIN(name) FROM inbox_schema_attempts FORCE INDEX (PRIMARY) WHERE box = 'inbox'
    UNION ALL
    SELECT name, (SELECT x.name FROM {names_after walk.name} LIMIT 1) FROM walk WHERE name IS NOT NULL
)
{select_deep} a.name, a.tenant_id, COUNT(*)
FROM (SELECT CAST('inbox' AS BINARY) AS box, name FROM walk WHERE name IS NOT NULL
      UNION SELECT x.box, x.name FROM walk STRAIGHT_JOIN {names_after walk.previous} AND x.name < walk.name) AS k
STRAIGHT_JOIN inbox_schema_attempts AS a FORCE INDEX (PRIMARY) ON a.box = k.box AND a.name = k.name AND a.message_id = $1
GROUP BY a.name, a.tenant_id;

-- A FROM clause for the inbox's attempts x whose consumer sorts after {1}.
-- part: names_after
{anew 'inbox' AS box}
     STRAIGHT_JOIN inbox_schema_attempts AS x FORCE INDEX (PRIMARY) ON x.box >= a.box AND x.box <= a.box AND x.name > {1}

-- Deletes the recorded attempts of a message, except those of other tenants.
--
-- Arguments: $1 consumer, $2 message ID, $3 tenant, or '' for any.
-- name: delete_attempts
DELETE FROM inbox_schema_attempts
WHERE box = 'inbox' AND name = $1 AND message_id = $2 AND (LENGTH($3) = 0 OR tenant_id IN ('', $3));

-- Like delete_attempts, but deletes only the attempts whose tenant is exactly $3.
-- name: delete_tenant_attempts
DELETE FROM inbox_schema_attempts WHERE box = 'inbox' AND name = $1 AND message_id = $2 AND tenant_id = $3;

-- Removes the data of a locked, processed row.
--
-- Arguments: $1 sequence number, $2 the editor's line for the original of an edited message, or NULL.
-- name: erase
UPDATE inbox_stored
SET payload = '', metadata = '{}', content_type = NULL, source = NULL, ordering_key = NULL, last_error = $2
WHERE seq = $1;

-- Arguments: $1 sequence number.
-- name: mark_erased
INSERT INTO inbox_stored_marks (seq, erased_at) VALUES ($1, {now})
ON DUPLICATE KEY UPDATE erased_at = {now};

-- Returns a row's payload, which identifies the copy of an outbox message.
--
-- Arguments: $1 sequence number.
-- name: payload
SELECT payload FROM inbox_stored WHERE seq = $1;
