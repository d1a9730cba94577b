-- Statements for the deliveries that are still running after HandleTimeout, for PostgreSQL.
-- The subscribers keep the table small. Durations are in microseconds.

-- Records that a delivery is still running.
--
-- Arguments: $1 ID of the delivery, $2 consumer, $3 sequence number of the message, $4 running time.
-- name: write_overrun
INSERT INTO inbox_stored_overruns (id, consumer, seq, started_at, seen_at)
VALUES ($1::text, $2::text, $3::bigint, {ago $4}, statement_timestamp())
ON CONFLICT (id) DO UPDATE SET seen_at = excluded.seen_at;

-- Replaces list_heartbeats in heartbeat.sql, which saves the console a round trip. It adds a row without a
-- heartbeat for each of the $1 longest-running messages that were seen within $2. Three more columns hold
-- the message's consumer, sequence number and running time. The rows are unordered.
-- name: list_heartbeats_and_overruns
(SELECT h.id, h.name, h.host, h.version, h.consumers, h.purge_lag,
        (extract(epoch FROM h.seen_at) * 1000000)::bigint, (extract(epoch FROM statement_timestamp()) * 1000000)::bigint,
        h.forwards, h.standalone, h.timeouts, '', 0, 0
 FROM inbox_schema_routers AS h ORDER BY h.seen_at DESC LIMIT $1::int)
UNION ALL
(SELECT '', '', '', '', '[]', 0, 0, 0, false, false, '[]', consumer, seq, (extract(epoch FROM statement_timestamp() - min(started_at)) * 1000000)::bigint
 FROM inbox_stored_overruns WHERE seen_at >= {ago $2} GROUP BY consumer, seq ORDER BY min(started_at) LIMIT $1::int);

-- Returns the ID of the stored message with the sequence number $1.
-- name: read_message_id
SELECT message_id FROM inbox_stored WHERE seq = $1::bigint;

-- Locks and returns the IDs of up to $2 deliveries that were not seen within $1. It does not wait for a lock.
-- name: lock_expired_overruns
SELECT id FROM inbox_stored_overruns WHERE seen_at < {ago $1} LIMIT $2::int FOR UPDATE SKIP LOCKED;

-- Deletes the row of the delivery with the ID $1.
-- name: delete_overrun
DELETE FROM inbox_stored_overruns WHERE id = $1::text;

-- part: ago
(statement_timestamp() - {1}::bigint * interval '1 microsecond')
