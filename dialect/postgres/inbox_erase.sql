-- Statements of package erase, which erases the data of inbox messages, for PostgreSQL.
--
-- No index starts with the tenant, so the scan statements read a table in pages. The first three return
-- every row of a page with these columns: sequence number or 0, consumer or queue name, message ID,
-- and 1 if the row belongs to the tenant $1. A row without a tenant has the tenant of its inbox row.

-- Reads a page of inbox_stored.
--
-- Further arguments: $2 sequence number after which the page starts, $3 page size.
--
-- A fifth column holds the metadata of an unfinished or dead row that has neither a tenant nor an
-- inbox row, and is otherwise NULL. A sixth says whether the row has an idempotency key.
-- A row that is stripped and erased is not selected, so that a repeated erasure does not visit it.
-- Another tenant's dead row is selected if the inbox row is the tenant's. It must make room for a stripped row.
-- name: scan_messages
SELECT o.seq, o.consumer, o.message_id,
       CASE WHEN o.stripped AND o.erased_at IS NOT NULL AND o.digest IS NULL THEN 0
            WHEN coalesce(CASE WHEN o.state <> 'dead' OR o.tenant_id = $1::text THEN nullif(o.tenant_id, '') END, (
           SELECT m.tenant_id FROM inbox_messages AS m
           WHERE m.consumer = split_part({owner o.consumer}, ' (as it was ', 1) AND m.message_id = o.message_id)) = $1::text THEN 1 ELSE 0 END,
       CASE WHEN o.state NOT IN ('processed', 'canceled') AND o.tenant_id = ''
                 AND (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = {owner o.consumer} AND m.message_id = o.message_id) IS NULL THEN o.metadata END,
       o.idempotency_key IS NOT NULL
FROM inbox_stored AS o WHERE o.seq > $2::bigint ORDER BY o.seq LIMIT $3::int;

-- Reads a page of inbox_failures.
--
-- Further arguments: $2 consumer and $3 message ID after which the page starts, $4 page size.
-- name: scan_failures
SELECT 0, f.consumer, f.message_id,
       (SELECT count(*) FROM inbox_messages AS m WHERE m.consumer = f.consumer AND m.message_id = f.message_id AND m.tenant_id = $1::text)
FROM inbox_failures AS f WHERE (f.consumer, f.message_id) > ($2::text, $3::text)
ORDER BY f.consumer, f.message_id LIMIT $4::int;

-- Returns one row per message. The arguments are those of scan_failures.
-- name: scan_attempts
SELECT 0, a.name, a.message_id,
       max(CASE WHEN coalesce(nullif(a.tenant_id, ''), (
           SELECT m.tenant_id FROM inbox_messages AS m WHERE m.consumer = a.name AND m.message_id = a.message_id)) = $1::text THEN 1 ELSE 0 END)
FROM inbox_schema_attempts AS a WHERE a.box = 'inbox' AND (a.name, a.message_id) > ($2::text, $3::text)
GROUP BY a.box, a.name, a.message_id ORDER BY a.box, a.name, a.message_id LIMIT $4::int;

-- Returns a page of inbox rows. Columns: consumer, message ID, the tenant if the message is
-- processed or else NULL, and whether the row has a digest.
--
-- Arguments: $1 consumer and $2 message ID after which the page starts, $3 page size.
-- name: scan_processed
SELECT m.consumer, m.message_id, CASE WHEN m.state = 'p' THEN m.tenant_id END, m.digest IS NOT NULL
FROM inbox_messages AS m WHERE (m.consumer, m.message_id) > ($1::text, $2::text)
ORDER BY m.consumer, m.message_id LIMIT $3::int;

-- Returns the distinct consumers of inbox_messages.
-- name: list_inbox_consumers
SELECT consumer FROM {consumers_of inbox_messages} AS k;

-- Counts the recorded attempts of a message ID. Columns: consumer, tenant and count. Like the
-- statements in inbox_facts.sql, it skips from one consumer to the next in the index.
--
-- Arguments: $1 message ID.
-- name: count_attempts
WITH RECURSIVE names(name) AS (
    (SELECT name FROM inbox_schema_attempts WHERE box = 'inbox' ORDER BY name LIMIT 1)
    UNION ALL
    SELECT (SELECT a.name FROM inbox_schema_attempts AS a WHERE a.box = 'inbox' AND a.name > k.name ORDER BY a.name LIMIT 1) FROM names AS k WHERE k.name IS NOT NULL
)
SELECT k.name, a.tenant_id, a.n FROM names AS k CROSS JOIN LATERAL (
    SELECT tenant_id, count(*) AS n FROM inbox_schema_attempts WHERE box = 'inbox' AND name = k.name AND message_id = $1::text GROUP BY tenant_id) AS a;

-- Deletes the recorded attempts of a message, except those of other tenants.
--
-- Arguments: $1 consumer, $2 message ID, $3 tenant, or '' for any.
-- name: delete_attempts
DELETE FROM inbox_schema_attempts
WHERE box = 'inbox' AND name = $1::text AND message_id = $2::text AND (length($3::text) = 0 OR tenant_id IN ('', $3::text));

-- Like delete_attempts, but deletes only the attempts whose tenant is exactly $3.
-- name: delete_tenant_attempts
DELETE FROM inbox_schema_attempts WHERE box = 'inbox' AND name = $1::text AND message_id = $2::text AND tenant_id = $3::text;

-- Removes the data of a locked row that is processed or canceled.
--
-- Arguments: $1 sequence number, $2 the editor's line for the original of an edited message, or NULL.
-- name: erase_stored_row
UPDATE inbox_stored SET {erased}, last_error = $2::text WHERE seq = $1::bigint;

-- part: erased
payload = '', metadata = '{}', content_type = NULL, source = NULL, ordering_key = NULL, erased_at = now(),
    digest = NULL, expired_leases = NULL, first_expired_at = NULL, last_expired_at = NULL

-- Inserts a stripped, erased row for each listed message that is processed and has no row in its
-- consumer's main queue.
--
-- Arguments: $1 JSON array of {consumer, id}.
-- name: insert_stripped
INSERT INTO inbox_stored (consumer, message_id, tenant_id, state, topic, payload, metadata, stripped, finished_at, erased_at)
SELECT m.consumer, m.message_id, m.tenant_id, 'processed', '', '', '{}', true, now(), now()
FROM json_to_recordset($1::text::json) AS g(consumer text, id text) CROSS JOIN LATERAL (
    SELECT consumer, message_id, tenant_id, state FROM inbox_messages WHERE consumer = g.consumer AND message_id = g.id OFFSET 0) AS m
WHERE m.state = 'p'
ON CONFLICT (consumer, message_id) DO NOTHING;

-- Removes the digests from the inbox rows of the listed messages.
--
-- Arguments: $1 JSON array of {consumer, id}.
-- name: erase_digests
UPDATE inbox_messages AS m SET digest = NULL FROM json_to_recordset($1::text::json) AS g(consumer text, id text)
WHERE m.consumer = ANY (ARRAY[g.consumer]) AND m.message_id BETWEEN g.id AND g.id AND m.digest IS NOT NULL;

-- Returns a row's payload, which identifies the copy of an outbox message.
--
-- Arguments: $1 sequence number.
-- name: read_payload
SELECT payload FROM inbox_stored WHERE seq = $1::bigint;

-- The next statements erase a page of messages.

-- Counts the recorded attempts of the listed messages. Columns: consumer, message ID, tenant and count.
--
-- Arguments: $1 JSON array of {consumer, id}.
-- name: count_listed_attempts
SELECT g.consumer, g.id, a.tenant_id, a.n FROM json_to_recordset($1::text::json) AS g(consumer text, id text) CROSS JOIN LATERAL (
    SELECT tenant_id, count(*) AS n FROM inbox_schema_attempts WHERE box = 'inbox' AND name = g.consumer AND message_id = g.id GROUP BY tenant_id) AS a;

-- Locks the failure counts of the listed messages, in the given order. A missing count is inserted, so
-- that its writers wait too. The caller then deletes the counts.
--
-- Arguments: $1 JSON array of {consumer, id}.
-- name: lock_failures
INSERT INTO inbox_failures AS f (consumer, message_id, topic, attempts, last_error)
SELECT g.consumer, g.id, '', 1, '' FROM json_to_recordset($1::text::json) AS g(consumer text, id text)
ON CONFLICT (consumer, message_id) DO UPDATE SET attempts = f.attempts;

-- Deletes the failure counts of the listed messages.
--
-- Arguments: $1 JSON array of {consumer, id}.
-- name: delete_failures
DELETE FROM inbox_failures AS f USING json_to_recordset($1::text::json) AS g(consumer text, id text)
WHERE f.consumer = ANY (ARRAY[g.consumer]) AND f.message_id BETWEEN g.id AND g.id;

-- Locks the given rows, and returns their sequence numbers and metadata. It skips the rows that another
-- transaction has locked.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: lock_available
SELECT seq, metadata FROM inbox_stored WHERE seq = ANY (ARRAY(SELECT json_array_elements_text($1::text::json)::bigint)) FOR UPDATE SKIP LOCKED;

-- Like set_inbox_row_processed, for inbox rows without a lease. It sets no digest.
--
-- Arguments: $1 JSON array of {consumer, id}, $2 expected state, $3 record time.
-- name: set_listed_processed
UPDATE inbox_messages AS m SET state = 'p', receipt = NULL, lease_until = NULL, recorded_at = 'epoch'::timestamptz + $3::bigint * interval '1 microsecond'
FROM json_to_recordset($1::text::json) AS g(consumer text, id text)
WHERE m.consumer = ANY (ARRAY[g.consumer]) AND m.message_id BETWEEN g.id AND g.id AND m.state::text = $2::text;

-- Like cancel_stored_row, for locked rows without a lease.
--
-- Arguments: $1 JSON array of sequence numbers, $2 time of the cancellation.
-- name: cancel_listed
UPDATE inbox_stored
SET consumer = {owner consumer}, state = 'canceled', finished_at = 'epoch'::timestamptz + $2::bigint * interval '1 microsecond', rejections = 0,
    lease_token = NULL, lease_owner = NULL, lease_until = NULL, stripped = false
WHERE seq = ANY (ARRAY(SELECT json_array_elements_text($1::text::json)::bigint));

-- Like erase_stored_row, for rows that are not originals of edited messages.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: erase_listed
UPDATE inbox_stored SET {erased}, last_error = NULL WHERE seq = ANY (ARRAY(SELECT json_array_elements_text($1::text::json)::bigint));

-- Like delete_attempts.
--
-- Arguments: $1 JSON array of {consumer, id}, $2 tenant, or '' for any.
-- name: delete_listed_attempts
DELETE FROM inbox_schema_attempts
WHERE ctid = ANY (ARRAY(
    SELECT found.ctid FROM json_to_recordset($1::text::json) AS g(consumer text, id text) CROSS JOIN LATERAL (
        SELECT a.ctid, a.tenant_id FROM inbox_schema_attempts AS a WHERE a.box = 'inbox' AND a.name = g.consumer AND a.message_id BETWEEN g.id AND g.id
        ORDER BY a.message_id DESC, a.failed_at DESC OFFSET 0) AS found
    WHERE length($2::text) = 0 OR found.tenant_id IN ('', $2::text)));

-- The remaining statements erase a tenant from the tables of migrations/optional/throttle.sql. Most
-- databases lack those, so the caller runs has_throttle_tables first.

-- Reports whether the catalog lists one of the tables, whatever the role's privileges. The second column
-- is for a database whose catalog hides tables from the role, and reports whether the throttle's indexes
-- exist.
-- name: has_throttle_tables
SELECT count(*) > 0, false FROM pg_catalog.pg_class
WHERE oid IN (to_regclass('inbox_stored_throttles'), to_regclass('inbox_stored_rates'))
  AND relnamespace = (SELECT relnamespace FROM pg_catalog.pg_class WHERE oid = to_regclass('inbox_stored'));

-- Returns the consumers whose rows name the tenant $1.
-- name: list_consumers_of_tenant
SELECT consumer FROM inbox_stored_rates WHERE tenant_id = $1::text
UNION
(SELECT consumer FROM inbox_stored_throttles WHERE last_tenant = $1::text ORDER BY consumer)
ORDER BY consumer;

-- Locks the row of the consumer $1, and clears its last tenant if that is $2.
-- name: clear_last_tenant
UPDATE inbox_stored_throttles SET last_tenant = coalesce(nullif(last_tenant, $2::text), '') WHERE consumer = $1::text;

-- Deletes a tenant's rate.
--
-- Arguments: $1 consumer, $2 tenant.
-- name: delete_rate
DELETE FROM inbox_stored_rates WHERE consumer = $1::text AND tenant_id = $2::text;
