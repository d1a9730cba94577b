-- Statements for failure records (inbox_failures) and dead inbox messages (inbox_stored), for MySQL and
-- MariaDB.
-- The contracts are in ../postgres/dead.sql.

-- The table that this file's statements work on. Shared SQL fragments in parts.sql refer to it as
-- {table}.
-- part: table
inbox_stored

-- Whether the dead row o has a successor: another row with its ID that is not dead, or that became
-- dead later. This happens if Accept runs at Repeatable Read, and o was committed after the snapshot.
-- Replaying both rows as accepted messages would run both.
-- part: superseded
((SELECT 1 FROM inbox_stored AS s FORCE INDEX (inbox_stored_id) WHERE s.consumer = o.consumer AND s.message_id = o.message_id
  AND (s.state <> 'dead' OR (s.finished_at, s.seq) > (o.finished_at, o.seq)) LIMIT 1) IS NOT NULL)

-- name: increment_failure_count
INSERT INTO inbox_failures (consumer, message_id, topic, attempts, last_error, must_run)
VALUES ($1, $2, $3, GREATEST(1, $5), $4, $6)
ON DUPLICATE KEY UPDATE topic = $3, attempts = attempts + $5, last_error = $4, last_failed_at = {now}, must_run = must_run OR $6;
SELECT attempts FROM inbox_failures WHERE consumer = $1 AND message_id = $2;

-- name: decrement_failure_count
UPDATE inbox_failures SET attempts = attempts - 1 WHERE consumer = $1 AND message_id = $2 AND attempts > 1;

-- name: delete_failure_count_of_one
DELETE FROM inbox_failures WHERE consumer = $1 AND message_id = $2 AND attempts = 1;

-- name: read_failure_count
SELECT attempts FROM inbox_failures WHERE consumer = $1 AND message_id = $2;

-- name: read_had_success
SELECT had_success FROM inbox_failures WHERE consumer = $1 AND message_id = $2 FOR UPDATE;

-- name: delete_failure_count
DELETE FROM inbox_failures WHERE consumer = $1 AND message_id = $2;

-- A consumer with few records is read by its name, and everything else by time.
-- name: list_failures
SELECT LENGTH($1) > 0 AND (SELECT 1 FROM inbox_failures FORCE INDEX (PRIMARY) WHERE consumer = $1 LIMIT 1000, 1) IS NULL INTO @inbox_few;
({failing PRIMARY} AND @inbox_few ORDER BY f.last_failed_at DESC, f.attempts DESC LIMIT $5)
UNION ALL
({failing inbox_failures_age} AND NOT @inbox_few ORDER BY f.last_failed_at DESC LIMIT $5)
ORDER BY last_failed_at DESC, attempts DESC;

-- The rows that match the filters of list_failures, read from the index {1}.
-- part: failing
SELECT f.consumer, f.message_id, f.topic, f.attempts, f.last_error, f.first_failed_at, f.last_failed_at
FROM inbox_failures AS f FORCE INDEX ({1})
WHERE (LENGTH($1) = 0 OR f.consumer = $1) AND (LENGTH($2) = 0 OR f.topic = $2) AND (LENGTH($3) = 0 OR LOCATE($3, f.last_error) > 0)
  AND f.last_failed_at <= {now} - $4
  AND (SELECT m.state = 'p' AND (SELECT 1 FROM inbox_stored AS o FORCE INDEX (inbox_stored_id)
                                 WHERE o.consumer = {retry_queue m.consumer} AND o.message_id = m.message_id AND NOT ({same_message o}) LIMIT 1) IS NULL
       FROM inbox_messages AS m WHERE (m.consumer, m.message_id) = (f.consumer, f.message_id)) IS NOT TRUE

-- It also deletes the extra row that reserves the message's idempotency key.
-- name: delete_inbox_row
DELETE m, k FROM inbox_messages AS m FORCE INDEX (PRIMARY) {with_key}
WHERE m.consumer = $1 AND m.message_id = $2;

-- name: upsert_dead_row
UPDATE inbox_stored AS o FORCE INDEX (inbox_stored_id)
SET o.state = 'dead', o.topic = $3, o.payload = $4, o.metadata = $5, o.last_error = $6, o.rejections = $7, o.tenant_id = $8, o.idempotency_key = $9,
    o.ordering_key = $11, o.lane = NULL, o.content_type = $12, o.source = $13, o.occurred_at = $14, o.finished_at = {now},
    o.must_run = TRUE, o.digest = $10,
    o.erased_at = NULL, o.stripped = FALSE, o.expired_leases = NULL, o.first_expired_at = NULL, o.last_expired_at = NULL
WHERE o.consumer = $1 AND o.message_id = $2;
{number};
INSERT INTO inbox_stored (seq, consumer, message_id, state, topic, payload, metadata, last_error, rejections, tenant_id, idempotency_key, finished_at,
                          must_run, digest, ordering_key, content_type, source, occurred_at)
SELECT {first}, $1, $2, 'dead', $3, $4, $5, $6, $7, $8, $9, {now}, TRUE, $10, $11, $12, $13, $14 {unless_kept};

-- The query skips from one consumer to the next in the index, so its cost does not depend on the number of
-- messages.
-- name: list_queues
{whole} {select_deep} consumer FROM {queues} ORDER BY consumer;

-- It merges one page of each consumer. k.stop is the first row after that page, or NULL.
-- name: list_dead
{whole} {select_deep} {dead_columns}
FROM (SELECT o.seq
      FROM (SELECT DISTINCT k.*, (SELECT o.seq FROM {after_cursor} AND {dead_fits} LIMIT $6, 1) AS stop
            FROM (SELECT consumer, 'dead' AS state, $5 AS after_seq FROM {queues} WHERE LENGTH($1) = 0
                  UNION ALL SELECT CAST($1 AS BINARY), 'dead', $5 FROM DUAL WHERE LENGTH($1) > 0) AS k) AS k
      STRAIGHT_JOIN {after_cursor} AND o.seq < COALESCE(k.stop, 9223372036854775807) AND {dead_fits}
      {ranged NULL} ORDER BY seq LIMIT $6) AS g
{row inbox_stored}
ORDER BY o.seq;

-- part: dead_columns
o.seq, o.consumer, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       CASE WHEN $7 THEN o.payload END, o.metadata, o.content_type, o.source, o.occurred_at, o.rejections, o.last_error, o.finished_at

-- Whether the dead row o matches the arguments $2 to $4 and $8 of list_dead, and has no inbox row.
-- part: dead_fits
(LENGTH($2) = 0 OR o.topic = $2) AND (LENGTH($3) = 0 OR LOCATE($3, o.last_error) > 0) AND o.finished_at <= {now} - $4
  AND (LENGTH($8) = 0 OR o.tenant_id = $8)
  AND (SELECT {same_message o} FROM inbox_messages AS m WHERE (m.consumer, m.message_id) = (o.consumer, o.message_id)) IS NOT TRUE

-- If several of the messages share an idempotency key, only one gets a row. The rows are inserted in the
-- same order as in insert_inbox_rows, to avoid deadlocks.
-- name: insert_replayed_inbox_rows
{whole} SELECT JSON_ARRAYAGG(seq) INTO @inbox_dead FROM (
    SELECT o.seq FROM {seqs $1} {row inbox_stored} WHERE o.state = 'dead' {lock o}) AS dead;
{whole} SELECT JSON_ARRAYAGG(free.seq) INTO @inbox_new FROM (
    SELECT o.seq, ROW_NUMBER() OVER (PARTITION BY o.consumer, COALESCE({key_of o}, o.message_id) ORDER BY o.message_id) AS nth FROM {seqs @inbox_dead} {row inbox_stored}
    WHERE NOT {superseded}
      AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id)
      AND NOT EXISTS (SELECT 1 FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = {key_of o})) AS free
WHERE free.nth = 1;
INSERT INTO inbox_messages (consumer, message_id, tenant_id, idempotency_key, state, owner, digest)
SELECT x.consumer, x.id, x.tenant, x.k, x.state, x.owner, x.digest FROM (
    SELECT o.consumer, o.message_id AS id, o.tenant_id AS tenant, o.idempotency_key AS k, 'a' AS state, NULL AS owner, o.digest
    FROM {seqs @inbox_new} {row inbox_stored}
    UNION ALL
    SELECT o.consumer, {key_of o}, '', NULL, 'k', o.message_id, NULL FROM {seqs @inbox_new} {row inbox_stored} WHERE o.idempotency_key IS NOT NULL) AS x
ORDER BY x.state = 'k', x.consumer, x.id
ON DUPLICATE REPEAT;

-- name: discard_dead
SELECT o.consumer FROM {seqs $1} {row inbox_stored} WHERE o.state = 'dead' {lock o};
DELETE o FROM {seqs $1} {row inbox_stored} WHERE o.state = 'dead';
