-- Statements that supply the digests of rows that earlier releases have stored, for PostgreSQL.
-- Times are microseconds since the Unix epoch.

-- Returns the queue name, message ID, payload and metadata of a row that has content but no digest.
--
-- Arguments: $1 sequence number.
-- name: read_content_without_digest
SELECT consumer, message_id, payload, metadata FROM inbox_stored WHERE seq = $1::bigint AND (digest IS NULL AND erased_at IS NULL AND NOT stripped) IS TRUE;

-- Sets the digest of a locked row.
--
-- Arguments: $1 sequence number, $2 digest.
-- name: set_digest
UPDATE inbox_stored SET digest = CAST($2 AS bigint) WHERE seq = $1::bigint;

-- Returns a page of dead rows in the order of their deaths. Columns: time of death, sequence number,
-- and whether the row lacks a digest.
--
-- Arguments: $1 time and $2 sequence number after which the page starts, $3 page size.
-- name: scan_dead
SELECT (extract(epoch FROM finished_at) * 1000000)::bigint, seq, digest IS NULL FROM inbox_stored
WHERE state = 'dead' AND stripped = false AND finished_at IS NOT NULL
  AND (finished_at, seq) > ('epoch'::timestamptz + $1::bigint * interval '1 microsecond', $2::bigint)
ORDER BY finished_at, seq LIMIT $3::int;

-- Returns a page of the rows of a retry queue. Columns: message ID, sequence number, and whether the
-- row lacks a digest.
--
-- Arguments: $1 queue name, $2 message ID after which the page starts, $3 page size.
-- name: scan_retries
SELECT message_id, seq, digest IS NULL FROM inbox_stored WHERE consumer = $1::text AND message_id > $2::text ORDER BY message_id LIMIT $3::int;

-- Locks those of the given rows that are dead or unclaimed, and returns their sequence numbers. It skips
-- the rows that another transaction has locked.
--
-- Arguments: $1 JSON array of sequence numbers.
-- name: lock_idle
SELECT seq FROM inbox_stored
WHERE seq = ANY (ARRAY(SELECT json_array_elements_text($1::text::json)::bigint)) AND (state IN ('dead', 'accepted')) IS TRUE FOR UPDATE SKIP LOCKED;
