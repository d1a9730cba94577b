-- Statements of package ignored, for the messages that a cqrs processor has ignored, for MySQL and
-- MariaDB.
-- The contracts are in ../postgres/inbox_ignored.sql.

-- name: read_history
{history};

-- part: history
SELECT g.n, f.must_run, 'counted', '', '', NULL, NULL, NULL
FROM {ignored} STRAIGHT_JOIN inbox_failures AS f FORCE INDEX (PRIMARY) ON f.consumer = $1 AND f.message_id = g.id
UNION ALL
{stored_in $1}
UNION ALL
{stored_in {retry_queue $1}}

-- The history that the queue {1} has.
-- part: stored_in
SELECT g.n, o.must_run, o.state, o.consumer, o.tenant_id, o.digest, IF(o.digest IS NULL, o.payload, NULL), IF(o.digest IS NULL, o.metadata, NULL)
FROM {ignored} STRAIGHT_JOIN inbox_stored AS o FORCE INDEX (inbox_stored_id) ON o.consumer = {1} AND o.message_id = g.id
WHERE o.state IN ('accepted', 'leased', 'dead')

-- part: ignored
JSON_TABLE($2, '$[*]' COLUMNS (n FOR ORDINALITY, id VARBINARY(255) PATH '$.id', seq BIGINT PATH '$.seq')) AS g

-- The extra rows that reserve the idempotency keys are deleted too.
-- name: drop_ignored
{history};
DELETE m, k FROM {ignored} STRAIGHT_JOIN inbox_messages AS m FORCE INDEX (PRIMARY) ON m.consumer = $1 AND m.message_id = g.id
{with_key}
WHERE m.state = 'p';
DELETE o FROM {ignored} {row inbox_stored} WHERE g.seq > 0 AND o.state = 'processed';
