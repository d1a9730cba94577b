-- Statements of failed messages that wait for their next try, for MySQL and MariaDB. What they take and return, says retry.sql of
-- Postgres. The table names are the defaults; the library puts the configured ones in their place.

-- part: table
inbox_stored

-- name: postpone
{alone};
UPDATE inbox_stored AS o FORCE INDEX (inbox_stored_id)
SET o.state = 'accepted', {unleased}, o.last_error = $6, o.rejections = $7, o.due_at = {now} + $11
WHERE o.consumer = $1 AND o.message_id = $2;
{number};
INSERT INTO inbox_stored (seq, consumer, message_id, topic, payload, metadata, last_error, rejections, tenant_id, idempotency_key,
                          ordering_key, lane, due_at, content_type, source, occurred_at)
SELECT {first}, $1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $10, {now} + $11, $12, $13, $14 {unless_kept};

-- name: postpone_again
SELECT seq FROM inbox_stored WHERE seq = $1 AND receipt = $2 AND state = 'leased' FOR UPDATE;
UPDATE inbox_stored AS o
SET o.state = 'accepted', {unleased}, o.last_error = $3, o.rejections = $4, o.due_at = {now} + $5
WHERE o.seq = $1 AND o.receipt = $2 AND o.state = 'leased';

-- name: postponed
SELECT message_id FROM (
    (SELECT seq, message_id FROM inbox_stored FORCE INDEX (inbox_stored_order) WHERE consumer = $1 AND lane = $2 ORDER BY seq LIMIT 1)
    UNION ALL
    (SELECT seq, message_id FROM inbox_stored FORCE INDEX (inbox_stored_order) WHERE consumer = {owner $1} AND lane = $2 ORDER BY seq LIMIT 1)
) AS heads ORDER BY seq LIMIT 1;

-- name: behind
{alone};
{number};
INSERT INTO inbox_stored (seq, consumer, message_id, topic, payload, metadata, tenant_id, idempotency_key, ordering_key, lane)
SELECT {first}, $1, $2, $3, $4, $5, $6, $7, $8, $8 {unless_kept};

-- name: retried
DELETE o FROM {leases} {row inbox_stored} WHERE o.receipt = g.receipt AND o.state = 'leased';

-- name: unpostpone
DELETE o FROM inbox_stored AS o FORCE INDEX (inbox_stored_id) WHERE o.consumer = $1 AND o.message_id = $2;

-- name: purge_waiting
DELETE o FROM {messages $1}
STRAIGHT_JOIN inbox_stored AS o FORCE INDEX (inbox_stored_id) ON o.consumer = CONCAT(g.consumer, $2) AND o.message_id = g.id;

-- name: list_postponed
SELECT o.seq, o.own, o.topic, o.message_id, o.tenant_id, o.idempotency_key, o.ordering_key,
       CASE WHEN $8 THEN o.payload END, o.metadata, o.content_type, o.source, o.due_at, o.rejections, COALESCE(o.last_error, ''), f.last_failed_at
FROM (SELECT s.*, IF(RIGHT(s.consumer, LENGTH($1)) = $1, LEFT(s.consumer, LENGTH(s.consumer) - LENGTH($1)), s.consumer) AS own
      FROM inbox_stored AS s
      WHERE s.state IN ('accepted', 'leased') AND (s.last_error IS NOT NULL OR RIGHT(s.consumer, LENGTH($1)) = $1)) AS o
LEFT JOIN inbox_failures AS f ON f.consumer = o.own AND f.message_id = o.message_id
WHERE o.seq > $6 AND ($2 = '' OR o.own = $2) AND ($3 = '' OR o.topic = $3) AND ($4 = '' OR LOCATE($4, o.last_error) > 0)
  AND ($5 = 0 OR f.last_failed_at <= {now} - $5)
  AND COALESCE({taken o.own, o.message_id}, '') NOT IN ('p', IF(o.own = o.consumer, 'p', 'a'))
ORDER BY o.seq LIMIT $7;

-- part: early
o.state = 'accepted' AND o.last_error IS NOT NULL AND o.due_at > {now}

-- name: retry_now
SELECT o.consumer FROM {seqs $1} {row inbox_stored} WHERE {early} {lock o};
UPDATE {seqs $1} {row inbox_stored} SET o.due_at = {now} WHERE {early};
