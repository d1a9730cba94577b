-- Statements for the deliveries that are still running after HandleTimeout, for PostgreSQL. They need
-- migration 9. The subscribers keep the table small. Durations are in microseconds.

-- name: available
SELECT {readable inbox_stored_overruns};

-- Arguments: $1 ID of the delivery, $2 consumer, $3 sequence number of the message, $4 running time.
-- name: write
INSERT INTO inbox_stored_overruns (id, consumer, seq, started_at, seen_at)
SELECT $1::text, $2::text, $3::bigint, {ago $4}, statement_timestamp() WHERE {beside_inbox}
ON CONFLICT (id) DO UPDATE SET seen_at = excluded.seen_at;

-- Replaces read in reports.sql, which saves the console a round trip. It adds a row without a heartbeat for
-- each of the $1 longest-running messages that were seen within $2. Three more columns hold the message's
-- consumer, sequence number and running time. The rows are unordered.
-- name: read
(SELECT h.id, h.name, h.host, h.version, h.consumers, h.purge_lag,
        (extract(epoch FROM h.seen_at) * 1000000)::bigint, (extract(epoch FROM statement_timestamp()) * 1000000)::bigint,
        r.forwards, r.standalone, r.timeouts, '', 0, 0
 FROM inbox_schema_routers AS h LEFT JOIN inbox_schema_reports AS r ON r.id = h.id ORDER BY h.seen_at DESC LIMIT $1::int)
UNION ALL
(SELECT '', '', '', '', '[]', 0, 0, 0, NULL, NULL, NULL, consumer, seq, (extract(epoch FROM statement_timestamp() - min(started_at)) * 1000000)::bigint
 FROM inbox_stored_overruns WHERE seen_at >= {ago $2} AND {beside_inbox} GROUP BY consumer, seq ORDER BY min(started_at) LIMIT $1::int);

-- name: message_id
SELECT message_id FROM inbox_stored WHERE seq = $1::bigint;

-- Locks and returns the IDs of up to $2 deliveries that were not seen within $1. It does not wait for a lock.
-- name: lock_expired
SELECT id FROM inbox_stored_overruns WHERE seen_at < {ago $1} LIMIT $2::int FOR UPDATE SKIP LOCKED;

-- name: delete
DELETE FROM inbox_stored_overruns WHERE id = $1::text;

-- part: ago
(statement_timestamp() - {1}::bigint * interval '1 microsecond')

-- Whether both tables are in one schema. Otherwise search_path has found the table of another inbox.
-- part: beside_inbox
(SELECT count(*) = 2 AND count(DISTINCT relnamespace) = 1 FROM pg_catalog.pg_class
 WHERE oid IN (to_regclass('inbox_stored'), to_regclass('inbox_stored_overruns')))
