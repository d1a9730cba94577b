-- Statements that mark a message of the durable inbox (stored by Accept, then leased by a
-- subscriber) as processed or dead, for PostgreSQL. The lease token acts as a
-- fencing token: a process that has lost its lease cannot change the message.

-- Runs before mark_processed, and does the work of use_indexes while the tables are small; see while_small
-- in planner.sql.
-- name: use_indexes_to_mark_processed
{while_small 48, ARRAY['inbox_messages', 'inbox_stored']};

-- Like use_indexes_to_mark_processed, before mark_processed_one.
-- name: use_indexes_to_mark_processed_one
{while_small 10, ARRAY['inbox_messages', 'inbox_stored']};

-- Marks accepted messages as processed, if their lease tokens are still current. It updates both
-- inbox_stored and inbox_messages. Returns one text value per marked message: its sequence number, a
-- space, and the schemas in search_path (see insert_inbox_row in inbox.sql).
--
-- Arguments: $1 JSON array of {seq, lease_token}.
--
-- This is the first statement of the handler's transaction, so a process whose lease has been taken
-- over cannot commit the handler's writes. The rows stay locked until the transaction ends, and
-- claims skip locked rows. The condition seq = ANY (ARRAY(…)) makes the planner use the primary
-- key; see complete_claims in outbox.sql.
-- name: mark_processed
WITH g AS MATERIALIZED (
    SELECT * FROM json_to_recordset($1::text::json) AS l(seq bigint, lease_token text)
), handled AS (
    UPDATE inbox_stored AS o
    SET state = 'processed', finished_at = now(), lease_token = NULL, lease_owner = NULL, lease_until = NULL,
        expired_leases = NULL, first_expired_at = NULL, last_expired_at = NULL
    FROM g
    WHERE o.seq = ANY (ARRAY(SELECT seq FROM g)) AND o.seq = g.seq AND o.lease_token = g.lease_token AND o.state = 'leased'
    RETURNING o.seq, o.consumer, o.message_id
), settled AS (
    UPDATE inbox_messages AS m
    SET state = 'p', recorded_at = now()
    FROM handled AS h
    WHERE m.consumer = ANY (ARRAY[h.consumer]) AND m.message_id = h.message_id AND m.state = 'a'
)
SELECT concat_ws(' ', seq, current_schemas(false)::text) FROM handled;

-- Marks a single message as processed, with the same behavior and result as mark_processed. It takes less
-- server time, because it parses no JSON and needs no join for the lease token.
--
-- Arguments: $1 sequence number, $2 lease token.
-- name: mark_processed_one
{mark_one};

-- Like mark_processed_one. If it returns a row, it has also done the work of restore_settings in planner.sql,
-- whose argument is $3.
-- name: mark_processed_one_restoring
{mark_one}, string_to_array($3::text, ' ') AS s
WHERE concat(set_config('jit', s[1], true), set_config('plan_cache_mode', s[2], true), set_config('enable_seqscan', s[3], true),
             set_config('enable_bitmapscan', s[4], true), set_config('enable_sort', s[5], true),
             set_config('max_parallel_workers_per_gather', s[6], true)) <> '';

-- part: mark_one
WITH handled AS (
    UPDATE inbox_stored
    SET state = 'processed', finished_at = now(), lease_token = NULL, lease_owner = NULL, lease_until = NULL,
        expired_leases = NULL, first_expired_at = NULL, last_expired_at = NULL
    WHERE seq = $1::bigint AND lease_token = $2::text AND state = 'leased'
    RETURNING seq, consumer, message_id
), settled AS (
    UPDATE inbox_messages
    SET state = 'p', recorded_at = now()
    WHERE consumer = (SELECT consumer FROM handled) AND message_id = (SELECT message_id FROM handled) AND state = 'a'
)
SELECT concat_ws(' ', seq, current_schemas(false)::text) FROM handled

-- Marks an accepted message as dead and returns its sequence number. It returns no row if the lease
-- token is no longer current. It also deletes the message's inbox row, so that a replay or a new
-- Accept of the message is not treated as a duplicate.
--
-- Arguments: $1 sequence number, $2 lease token, $3 error text, $4 number of failed deliveries.
-- name: mark_claimed_dead
WITH buried AS (
    UPDATE inbox_stored
    SET state = 'dead', must_run = true, finished_at = now(), last_error = $3::text, rejections = $4::int, lease_token = NULL, lease_owner = NULL, lease_until = NULL,
        expired_leases = NULL, first_expired_at = NULL, last_expired_at = NULL
    WHERE seq = $1::bigint AND lease_token = $2::text AND state = 'leased'
    RETURNING seq, consumer, message_id
), forgotten AS (
    DELETE FROM inbox_messages
    WHERE consumer = (SELECT consumer FROM buried) AND message_id = (SELECT message_id FROM buried) AND state = 'a'
)
SELECT seq FROM buried;

-- Records that the delivery of a claimed message has started, by removing a suffix from its lease
-- owner. Returns the sequence number, or no row if the lease token is no longer current.
--
-- Arguments: $1 sequence number, $2 lease token, $3 suffix.
-- name: mark_started
UPDATE inbox_stored SET lease_owner = replace(lease_owner, $3::text, '')
WHERE seq = $1::bigint AND lease_token = $2::text AND state = 'leased'
RETURNING seq;
