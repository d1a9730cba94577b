-- Statements for failure records (inbox_failures) and dead inbox messages (inbox_stored), for MySQL
-- and MariaDB.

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

-- Records a failed delivery and returns the message's number of failed deliveries. A new failure
-- record starts at 1.
--
-- Arguments:
--   $1  consumer
--   $2  message ID
--   $3  topic
--   $4  error text
--   $5  increment: 1, or 0 if the delivery is already counted or must not count
--   $6  whether the handler has failed, which sets must_run
--
-- Handler transactions never write inbox_failures, so this statement waits only briefly, for
-- another update of the same failure record.
-- name: increment_failure_count
INSERT INTO inbox_failures (consumer, message_id, topic, attempts, last_error, must_run)
VALUES ($1, $2, $3, GREATEST(1, $5), $4, $6)
ON DUPLICATE KEY UPDATE topic = $3, attempts = attempts + $5, last_error = $4, last_failed_at = {now}, must_run = must_run OR $6;
SELECT attempts FROM inbox_failures WHERE consumer = $1 AND message_id = $2;

-- Decrements a message's failure count. The library may count a delivery as failed before the
-- handler runs, so that a crash counts as an attempt. This statement takes that back if the
-- delivery should not count. It changes nothing if the count is 1 (see delete_failure_count_of_one).
--
-- Arguments: $1 consumer, $2 message ID.
-- name: decrement_failure_count
UPDATE inbox_failures SET attempts = attempts - 1 WHERE consumer = $1 AND message_id = $2 AND attempts > 1;

-- Deletes a message's failure record if its failure count is 1. This takes back a failure that was
-- counted before the handler ran, in case of a crash, when the delivery ended without failing.
--
-- Arguments: $1 consumer, $2 message ID.
-- name: delete_failure_count_of_one
DELETE FROM inbox_failures WHERE consumer = $1 AND message_id = $2 AND attempts = 1;

-- Returns a message's number of failed deliveries, or no row if it has no failure record. It can
-- run in a handler's transaction, so it must not lock the record.
--
-- Arguments: $1 consumer, $2 message ID.
-- name: read_failure_count
SELECT attempts FROM inbox_failures WHERE consumer = $1 AND message_id = $2;

-- Returns had_success, which only an earlier release sets, or no row if the message has no failure record.
-- It locks the record.
--
-- Arguments: $1 consumer, $2 message ID.
-- name: read_had_success
SELECT had_success FROM inbox_failures WHERE consumer = $1 AND message_id = $2 FOR UPDATE;

-- Deletes a message's failure record.
--
-- Arguments: $1 consumer, $2 message ID.
-- name: delete_failure_count
DELETE FROM inbox_failures WHERE consumer = $1 AND message_id = $2;

-- Returns the failure records of messages that are not processed, most recent failure first. A record
-- under a processed ID is returned if it belongs to a different message in the retry queue.
--
-- Columns: consumer, message ID, topic, number of failed deliveries, last error, time of the first
-- failure and time of the last failure. Times are microseconds since the Unix epoch.
--
-- Arguments:
--   $1  consumer, or '' for any
--   $2  topic, or '' for any
--   $3  substring of the last error, or '' for any
--   $4  minimum time since the last failure, in microseconds
--   $5  maximum number of rows to return
--
-- A consumer with few records is read by its name, and everything else by time.
-- name: list_failures
SELECT LENGTH($1) > 0 AND (SELECT 1 FROM inbox_failures FORCE INDEX (PRIMARY) WHERE consumer = $1 LIMIT 1000, 1) IS NULL INTO @inbox_few;
({failing PRIMARY} AND @inbox_few ORDER BY f.last_failed_at DESC, f.attempts DESC LIMIT $5)
UNION ALL
({failing inbox_failures_age} AND NOT @inbox_few ORDER BY f.last_failed_at DESC LIMIT $5)
ORDER BY last_failed_at DESC, attempts DESC;

-- The rows that match the filters of the failures statement, read from the index {1}.
-- part: failing
SELECT f.consumer, f.message_id, f.topic, f.attempts, f.last_error, f.first_failed_at, f.last_failed_at
FROM inbox_failures AS f FORCE INDEX ({1})
WHERE (LENGTH($1) = 0 OR f.consumer = $1) AND (LENGTH($2) = 0 OR f.topic = $2) AND (LENGTH($3) = 0 OR LOCATE($3, f.last_error) > 0)
  AND f.last_failed_at <= {now} - $4
  AND (SELECT m.state = 'p' AND (SELECT 1 FROM inbox_stored AS o FORCE INDEX (inbox_stored_id)
                                 WHERE o.consumer = {retry_queue m.consumer} AND o.message_id = m.message_id AND NOT ({same_message o}) LIMIT 1) IS NULL
       FROM inbox_messages AS m WHERE (m.consumer, m.message_id) = (f.consumer, f.message_id)) IS NOT TRUE

-- Deletes a message's inbox row and the extra row that reserves its idempotency key, so that later
-- deliveries are not treated as duplicates. The library mainly uses it to remove the rows that the
-- begin statement inserted earlier in the same transaction.
--
-- Arguments: $1 consumer, $2 message ID.
-- name: delete_inbox_row
DELETE m, k FROM inbox_messages AS m FORCE INDEX (PRIMARY) {with_key}
WHERE m.consumer = $1 AND m.message_id = $2;

-- Stores a message as dead. If the consumer already has a stored message with this ID, that row is
-- overwritten.
--
-- Arguments:
--   $1  consumer
--   $2  message ID
--   $3  topic
--   $4  payload
--   $5  metadata
--   $6  error text
--   $7  number of failed deliveries
--   $8  tenant
--   $9  idempotency key or NULL
--   $10 digest or NULL
--   $11 ordering key or NULL
--   $12 content type or NULL
--   $13 source or NULL
--   $14 occurrence time in microseconds since the Unix epoch, or NULL
--
-- In the same transaction, the caller first inserts and deletes the message's inbox row (begin and
-- unstage). This proves that the message is neither processed nor being handled, and blocks other
-- deliveries until the commit. Overwriting is therefore safe: an existing stored row is either dead
-- or left over from a message whose inbox row was purged.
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

-- Returns the distinct values of the consumer column of inbox_stored in ascending order, including
-- the names of retry queues.
--
-- The query skips from one consumer to the next in the index, so its cost does not depend on the
-- number of messages.
-- name: list_queues
{whole} {select_deep} consumer FROM {queues} ORDER BY consumer;

-- Returns one page of dead messages in sequence order. A dead message is omitted if a later delivery
-- of it was processed, was accepted or is being handled. The inbox row of a different message with its
-- ID does not hide it.
--
-- Columns: sequence number, consumer, topic, message ID, tenant, idempotency key, ordering key,
-- payload, metadata, content type, source, occurrence time, number of failed deliveries, last error
-- and the time when the message became dead. Times are microseconds since the Unix epoch.
--
-- Arguments:
--   $1  consumer, or '' for any
--   $2  topic, or '' for any
--   $3  substring of the last error, or '' for any
--   $4  minimum time since the message became dead, in microseconds
--   $5  sequence number after which the page starts
--   $6  maximum number of rows to return
--   $7  whether to return payloads
--   $8  tenant, or '' for any
--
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

-- Inserts inbox rows in state 'a' (accepted) for dead messages, as the first step of a replay.
-- Other deliveries of these messages then count as duplicates. A message whose ID or idempotency
-- key already has an inbox row gets no new row and stays dead.
--
-- Arguments: $1 JSON array of sequence numbers, $2 lock wait timeout (ignored).
--
-- The dead rows stay locked for replay_stored_rows, which follows in the same transaction. If
-- several of the messages share an idempotency key, only one gets a row. The rows are inserted in
-- the same order as in insert_inbox_rows, to avoid deadlocks.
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

-- Deletes dead messages and returns the consumer of each.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: discard_dead
SELECT o.consumer FROM {seqs $1} {row inbox_stored} WHERE o.state = 'dead' {lock o};
DELETE o FROM {seqs $1} {row inbox_stored} WHERE o.state = 'dead';
