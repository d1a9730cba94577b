-- Statements that mark a message of the durable inbox (stored by Accept, then leased by a subscriber) as
-- processed or dead, for MySQL and MariaDB.
-- The contracts are in ../postgres/fence.sql.

-- It returns only the sequence numbers.
-- name: mark_processed
{held};
UPDATE {leases} {row inbox_stored}
STRAIGHT_JOIN inbox_messages AS m FORCE INDEX (PRIMARY) ON m.consumer = o.consumer AND m.message_id = o.message_id
SET m.state = 'p', m.recorded_at = {now}
WHERE o.lease_token = g.lease_token AND o.state = 'leased' AND m.state = 'a';
UPDATE {leases} {row inbox_stored}
SET o.state = 'processed', o.finished_at = {now}, o.lane = NULL, {unleased},
    o.expired_leases = NULL, o.first_expired_at = NULL, o.last_expired_at = NULL
WHERE o.lease_token = g.lease_token AND o.state = 'leased';

-- An earlier dead row with the ID is deleted; see superseded in dead.sql.
-- name: mark_claimed_dead
SELECT seq FROM inbox_stored WHERE seq = $1 AND lease_token = $2 AND state = 'leased' FOR UPDATE;
DELETE m, k FROM inbox_stored AS o STRAIGHT_JOIN inbox_messages AS m FORCE INDEX (PRIMARY) ON m.consumer = o.consumer AND m.message_id = o.message_id
{with_key}
WHERE o.seq = $1 AND o.lease_token = $2 AND o.state = 'leased' AND m.state = 'a';
DELETE d FROM inbox_stored AS o FORCE INDEX (PRIMARY)
STRAIGHT_JOIN inbox_stored AS d FORCE INDEX (inbox_stored_id) ON d.consumer = o.consumer AND d.message_id = o.message_id AND d.state = 'dead'
WHERE o.seq = $1 AND o.lease_token = $2 AND o.state = 'leased';
UPDATE inbox_stored AS o FORCE INDEX (PRIMARY)
SET o.state = 'dead', o.must_run = TRUE, o.finished_at = {now}, o.lane = NULL, o.last_error = $3, o.rejections = $4, {unleased},
    o.expired_leases = NULL, o.first_expired_at = NULL, o.last_expired_at = NULL
WHERE o.seq = $1 AND o.lease_token = $2 AND o.state = 'leased';

-- name: mark_started
SELECT seq FROM inbox_stored FORCE INDEX (PRIMARY) WHERE seq = $1 AND lease_token = $2 AND state = 'leased' FOR UPDATE;
UPDATE inbox_stored FORCE INDEX (PRIMARY) SET lease_owner = REPLACE(lease_owner, $3, '') WHERE seq = $1 AND lease_token = $2 AND state = 'leased';

-- The table that this file's statements work on. Shared SQL fragments in parts.sql refer to it as
-- {table}.
-- part: table
inbox_stored
