-- Console statements for MySQL and MariaDB.
-- The contracts are in ../postgres/console.sql.

-- Counts the rows of the FROM clause {1}, up to a maximum of $1. If there are more than $1 rows, it
-- returns $1 without counting the rest. Counting a derived table with a LIMIT is not possible here,
-- because a derived table cannot refer to the outer query.
-- part: at_most
COALESCE((SELECT $1 FROM {1} LIMIT $1, 1), (SELECT COUNT(*) FROM {1}))

-- A FROM clause for the inbox_stored rows o of the consumer k.consumer that are in state {1} and
-- have no ordering key. It relies on the index order to return the earliest due time first, because
-- ORDER BY would read and sort all matching rows.
-- part: free
{anew {1} AS state, CAST(NULL AS BINARY) AS no_key}
           STRAIGHT_JOIN inbox_stored AS o FORCE INDEX (inbox_stored_due)
           ON o.consumer >= k.consumer AND o.consumer <= k.consumer AND o.state = a.state AND o.ordering_key <=> a.no_key

-- part: later
{free 'accepted'} AND o.due_at > k.now

-- A FROM clause for the inbox_stored rows o of the consumer k.consumer that are in state {1} and
-- have an ordering key. The index returns them sorted by ordering key.
-- part: keyed
{anew {1} AS state, '' AS least}
           STRAIGHT_JOIN inbox_stored AS o FORCE INDEX (inbox_stored_due)
           ON o.consumer >= k.consumer AND o.consumer <= k.consumer AND o.state = a.state AND o.ordering_key >= a.least

-- Joins the first inbox_stored rows o of the consumer k.consumer that are in state {1} and have an
-- ordering key. This emulates a LIMIT per consumer: k.stop is the sequence number of the first row
-- beyond the limit, or NULL to join all rows.
-- part: first_keyed
LEFT JOIN inbox_stored AS s FORCE INDEX (PRIMARY) ON s.seq = k.stop
    STRAIGHT_JOIN {keyed {1}} AND (o.ordering_key < COALESCE(s.ordering_key, REPEAT(0xFF, 256))
        OR o.ordering_key = s.ordering_key AND (o.due_at < s.due_at OR o.due_at = s.due_at AND o.seq < s.seq))

-- A FROM clause for the inbox_stored rows o of the consumer k.consumer that are in state {1}, earliest
-- due time first.
-- part: by_time
{anew {1} AS state}
           STRAIGHT_JOIN inbox_stored AS o FORCE INDEX (inbox_stored_time)
           ON o.consumer >= k.consumer AND o.consumer <= k.consumer AND o.state = a.state {in_index_order o}

-- The due time of the oldest due message, or NULL if no message is due. It is the earlier of {1} and
-- keyed.since, which covers the messages with an ordering key that were counted.
-- part: since
NULLIF(LEAST(COALESCE({1}, {now} + 1), COALESCE(keyed.since, {now} + 1), {now} + 1), {now} + 1)

-- name: count_inbox_unfinished
{whole} {select_deep} k.consumer,
       {at_most {free 'accepted'} AND o.due_at <= k.now} + COALESCE(keyed.due, 0),
       COALESCE((SELECT 1001 FROM {later} LIMIT 1000, 1), (SELECT COUNT(*) FROM {later})) + COALESCE(keyed.later, 0),
       {at_most {free 'leased'}} + {at_most {keyed 'leased'}},
       {since (SELECT o.due_at FROM {by_time 'accepted'} LIMIT 1)}, COALESCE(keyed.due + keyed.later, 0) >= $1
FROM (SELECT k.consumer, k.now FROM {queues} UNION SELECT k.consumer, k.now FROM {consumers_in inbox_messages FORCE INDEX (PRIMARY)}) AS k
LEFT JOIN (
    SELECT consumer, SUM(due_at <= now) AS due, SUM(due_at > now) AS later, MIN(due_at) AS since FROM (
        SELECT k.consumer, k.now, o.due_at
        FROM (SELECT k.*, (SELECT o.seq FROM {keyed 'accepted'} LIMIT $1, 1) AS stop FROM {queues}) AS k {first_keyed 'accepted'}
        {ranged NULL, NULL, NULL}) AS c
    GROUP BY consumer) AS keyed ON keyed.consumer = k.consumer;

-- The outbox rows that are in state {1} and have an ordering key.
-- part: keyed_of_outbox
(SELECT state, seq, due_at FROM outbox_messages FORCE INDEX (outbox_messages_due) WHERE ordering_key >= '' AND state = {1})

-- name: count_outbox_unfinished
SELECT free.n + COALESCE(keyed.due, 0), later.n + COALESCE(keyed.later, 0), leased.n + COALESCE(keyed.leased, 0), {since (SELECT due_at FROM outbox_messages FORCE INDEX (outbox_messages_time) WHERE state = 'pending' ORDER BY due_at LIMIT 1)}, COALESCE(keyed.due + keyed.later, 0) >= $1
FROM (SELECT COUNT(*) AS n, MIN(due_at) AS since FROM (
          SELECT due_at FROM outbox_messages FORCE INDEX (outbox_messages_due)
          WHERE state = 'pending' AND ordering_key IS NULL AND due_at <= {now} ORDER BY due_at, seq LIMIT $1) AS c) AS free
JOIN (SELECT COUNT(*) AS n FROM (
          SELECT 1 FROM outbox_messages FORCE INDEX (outbox_messages_due)
          WHERE state = 'pending' AND ordering_key IS NULL AND due_at > {now} LIMIT $1) AS c) AS later
JOIN (SELECT COUNT(*) AS n FROM (
          SELECT 1 FROM outbox_messages FORCE INDEX (outbox_messages_due) WHERE state = 'leased' AND ordering_key IS NULL LIMIT $1) AS c) AS leased
JOIN (SELECT SUM(state = 'pending' AND due_at <= {now}) AS due, SUM(state = 'pending' AND due_at > {now}) AS later, SUM(state = 'leased') AS leased,
             MIN(IF(state = 'pending', due_at, NULL)) AS since
      FROM ({keyed_of_outbox 'pending' LIMIT $1} UNION ALL {keyed_of_outbox 'leased' LIMIT $1}) AS c) AS keyed;

-- name: count_inbox_delayed
{whole} {select_deep} consumer, COUNT(IF(rejections = 0, 1, NULL)), COUNT(IF(rejections > 0, 1, NULL)),
       COUNT(IF(rejections > 0 AND NOT ({is_retry_queue c.consumer}) AND (SELECT 1 FROM inbox_failures AS f FORCE INDEX (PRIMARY)
                                    WHERE f.consumer = c.consumer AND f.message_id = c.message_id) IS NULL, 1, NULL)) FROM (
    SELECT k.consumer, o.message_id, o.rejections
    FROM (SELECT k.*, (SELECT o.seq FROM {free 'accepted'} AND o.due_at > k.now {in_index_order o} LIMIT $1, 1) AS stop FROM {queues}) AS k
    LEFT JOIN inbox_stored AS s FORCE INDEX (PRIMARY) ON s.seq = k.stop
    STRAIGHT_JOIN {free 'accepted'} AND o.due_at > k.now AND (o.due_at < COALESCE(s.due_at, 9223372036854775807) OR o.due_at = s.due_at AND o.seq < s.seq)
    UNION ALL
    SELECT k.consumer, o.message_id, o.rejections
    FROM (SELECT k.*, (SELECT o.seq FROM {keyed 'accepted'} LIMIT $1, 1) AS stop FROM {queues}) AS k {first_keyed 'accepted'} AND o.due_at > k.now
) AS c GROUP BY consumer;

-- name: count_outbox_delayed
SELECT '', COUNT(IF(rejections = 0, 1, NULL)), COUNT(IF(rejections > 0, 1, NULL)), 0 FROM (
    (SELECT due_at, rejections FROM outbox_messages FORCE INDEX (outbox_messages_due)
     WHERE state = 'pending' AND ordering_key IS NULL AND due_at > {now} LIMIT $1)
    UNION ALL
    (SELECT due_at, rejections FROM outbox_messages FORCE INDEX (outbox_messages_due) WHERE state = 'pending' AND ordering_key >= '' LIMIT $1)
) AS c WHERE due_at > {now};

-- Result columns that several console statements share: topic, message ID, state, failure count and
-- last error of the row o.
-- part: shown
COALESCE(o.topic, ''), COALESCE(o.message_id, ''), COALESCE(o.state, ''), COALESCE(o.rejections, 0), COALESCE(o.last_error, '')

-- Adds the pagination cursor to the scanned rows g, which g.place numbers from 1. If the scan
-- reached its limit of {1} rows, this join duplicates the last row with e.ended = true. The
-- duplicate bypasses the filters and tells the console where the next scan starts.
-- part: and_end
JOIN (SELECT false AS ended UNION ALL SELECT true) AS e ON NOT e.ended OR g.place = {1}

-- Joins the scanned rows g to their full rows o in the table {1}, and filters them by the topic $3
-- and the error substring $4. The extra row that holds the pagination cursor (e.ended) is always
-- kept.
-- part: asked
{and_end $8}
LEFT JOIN {1} AS o FORCE INDEX (PRIMARY) ON o.seq = g.seq AND NOT e.ended
WHERE (e.ended OR (LENGTH($3) = 0 OR o.topic = $3) AND (LENGTH($4) = 0 OR LOCATE($4, o.last_error) > 0))

-- The first $8 rows of the FROM and WHERE clauses {1} that precede the cursor $6 and $7, and have the
-- minimum age $5.
-- part: finished_before
(SELECT seq, finished_at AS at FROM {1}
     AND (finished_at < $6 OR finished_at = $6 AND seq < $7) AND finished_at <= {now} - $5 ORDER BY finished_at DESC, seq DESC LIMIT $8)

-- A FROM clause for the $8 latest rows g of the pages {1}.
-- part: latest
FROM (SELECT seq, at, ROW_NUMBER() OVER (ORDER BY at DESC, seq DESC) AS place FROM ({1} ORDER BY at DESC, seq DESC LIMIT $8) AS l) AS g

-- name: list_inbox_finished
SELECT g.seq, COALESCE(o.consumer, ''), {shown}, g.at, NULL, o.erased_at IS NOT NULL, COALESCE(o.tenant_id, '')
{latest {finished_before inbox_stored FORCE INDEX (inbox_stored_finished) WHERE state = $1 AND stripped = false}
    UNION ALL {finished_before inbox_stored FORCE INDEX (inbox_stored_finished) WHERE $1 = 'processed' AND state = 'canceled' AND stripped = false}}
{asked inbox_stored} AND (e.ended OR (LENGTH($2) = 0 OR o.consumer = $2) AND (o.state <> 'dead' OR
    (SELECT m.state FROM inbox_messages AS m WHERE (m.consumer, m.message_id) = (o.consumer, o.message_id) AND {same_message o}) IS NULL))
ORDER BY g.at DESC, g.seq DESC;

-- name: list_outbox_finished
SELECT g.seq, '', {shown}, g.at, NULL, o.erased_at IS NOT NULL, COALESCE(o.tenant_id, '')
{latest {finished_before outbox_messages FORCE INDEX (outbox_messages_finished) WHERE state = $1}
    UNION ALL {finished_before outbox_messages FORCE INDEX (outbox_messages_finished) WHERE $1 = 'forwarded' AND state = 'canceled'}}
{asked outbox_messages} AND (e.ended OR LENGTH($2) = 0)
ORDER BY g.at DESC, g.seq DESC;

-- A derived table k with the queues of the consumer $2, or of all consumers if $2 is empty. Retry
-- queues are included unless $9 is empty. The scan of each queue starts after the due time k.at and
-- sequence number k.seq, and ends at the due time k.until.
-- part: wanted_queues
(SELECT consumer, IF($5 AND $6 <= now, now, $6) AS at, IF($5 AND $6 <= now, 9223372036854775807, $7) AS seq,
        IF($5 OR $1 = 'leased', 9223372036854775807, now) AS until
 FROM {queues} WHERE (LENGTH($2) = 0 OR consumer IN ($2, CONCAT($2, $9))) AND ($9 <> '' OR NOT ({is_retry_queue consumer}))) AS k

-- part: wanted
(o.due_at > k.at OR o.due_at = k.at AND o.seq > k.seq) AND o.due_at <= k.until

-- A FROM clause for one page of a console list. It takes the $8 rows with the earliest due times
-- from the including statement's CTE named found. It then joins them to the table {1} and filters
-- them by topic and error text.
-- part: first_due
FROM (SELECT seq, at, ROW_NUMBER() OVER (ORDER BY at, seq) AS place FROM (SELECT seq, due_at AS at FROM found ORDER BY due_at, seq LIMIT $8) AS l) AS g
{asked {1}}

-- To limit each queue to $8 rows, it looks up the row at offset $8 and selects the rows that sort before
-- it.
-- name: list_inbox_unfinished
{whole} WITH found AS (
    SELECT o.seq, o.due_at
    FROM (SELECT k.*, (SELECT o.seq FROM {by_time $1} AND {wanted} LIMIT $8, 1) AS stop FROM {wanted_queues}) AS k
    LEFT JOIN inbox_stored AS s FORCE INDEX (PRIMARY) ON s.seq = k.stop
    STRAIGHT_JOIN {by_time $1} AND {wanted} AND (o.due_at < COALESCE(s.due_at, 9223372036854775807) OR o.due_at = s.due_at AND o.seq < s.seq)
    {ranged NULL, NULL}
)
{select_deep} g.seq, COALESCE(o.consumer, ''), COALESCE(o.topic, ''), COALESCE(o.message_id, ''),
       IF(o.state = 'accepted' AND o.rejections > 0
              AND (SELECT 1 FROM inbox_failures AS f FORCE INDEX (PRIMARY) WHERE f.consumer = {owner o.consumer} AND f.message_id = o.message_id) IS NOT NULL,
          'recorded', COALESCE(o.state, '')),
       COALESCE(o.rejections, 0), COALESCE(o.last_error, ''), g.at, o.lease_until, false, COALESCE(o.tenant_id, '')
{first_due inbox_stored}
ORDER BY g.at, g.seq;

-- part: wanted_of_outbox
(o.due_at > $6 OR o.due_at = $6 AND o.seq > $7)
         AND o.due_at > IF($5, {now}, -9223372036854775807) AND o.due_at <= IF($5 OR $1 = 'leased', 9223372036854775807, {now})

-- name: list_outbox_unfinished
WITH found AS (
    SELECT o.seq, o.due_at FROM outbox_messages AS o FORCE INDEX (outbox_messages_time)
    WHERE o.state = $1 AND {wanted_of_outbox} ORDER BY o.due_at, o.seq LIMIT $8
)
SELECT g.seq, '', {shown}, g.at, o.lease_until, false, COALESCE(o.tenant_id, '')
{first_due outbox_messages} AND (e.ended OR LENGTH($2) = 0)
ORDER BY g.at, g.seq;

-- part: numbered_by_name
SELECT consumer, message_id, at, ROW_NUMBER() OVER (ORDER BY at DESC, consumer DESC, message_id DESC) AS place

-- The index on last_failed_at also covers the sort by consumer and message ID, because InnoDB appends the
-- primary key to every secondary index.
-- name: list_inbox_failing
SELECT COALESCE(o.seq, r.seq, 0), g.consumer, COALESCE(f.topic, ''), g.message_id, IF(e.ended, '', 'failing'), COALESCE(f.attempts, 0), COALESCE(f.last_error, ''),
       g.at, COALESCE(o.due_at, r.due_at), false, COALESCE(o.tenant_id, r.tenant_id, '')
FROM ({numbered_by_name} FROM (
          SELECT consumer, message_id, last_failed_at AS at FROM inbox_failures FORCE INDEX (inbox_failures_age)
          WHERE (last_failed_at < $5 OR last_failed_at = $5 AND (consumer < $6 OR consumer = $6 AND message_id < $7)) AND last_failed_at <= {now} - $4
          ORDER BY last_failed_at DESC, consumer DESC, message_id DESC LIMIT $8) AS l) AS g
{and_end $8}
LEFT JOIN inbox_failures AS f FORCE INDEX (PRIMARY) ON f.consumer = g.consumer AND f.message_id = g.message_id AND NOT e.ended
LEFT JOIN inbox_stored AS o FORCE INDEX (inbox_stored_id) ON o.consumer = f.consumer AND o.message_id = f.message_id AND o.state = 'accepted'
LEFT JOIN inbox_stored AS r FORCE INDEX (inbox_stored_id) ON r.consumer = {retry_queue f.consumer} AND r.message_id = f.message_id AND r.state = 'accepted'
WHERE e.ended OR (LENGTH($1) = 0 OR f.consumer = $1) AND (LENGTH($2) = 0 OR f.topic = $2) AND (LENGTH($3) = 0 OR LOCATE($3, f.last_error) > 0)
    AND NOT ((SELECT m.state FROM inbox_messages AS m WHERE (m.consumer, m.message_id) = (f.consumer, f.message_id) AND (
        SELECT 1 FROM inbox_stored AS x FORCE INDEX (inbox_stored_id)
        WHERE x.consumer = {retry_queue f.consumer} AND x.message_id = f.message_id AND NOT ({same_message x}) LIMIT 1) IS NULL) <=> 'p')
ORDER BY g.at DESC, g.consumer DESC, g.message_id DESC;

-- name: list_inbox_processed
SELECT 0, g.consumer, '', g.message_id, IF(e.ended, '', IF(o.state = 'canceled' OR r.state = 'canceled', 'canceled', 'handled')), 0, '',
       g.at, NULL, COALESCE(o.erased_at, r.erased_at) IS NOT NULL, g.tenant_id
FROM ({numbered_by_name}, tenant_id FROM (
          SELECT consumer, message_id, tenant_id, recorded_at AS at FROM inbox_messages FORCE INDEX (inbox_messages_age)
          WHERE state = 'p' AND recorded_at > {now} - 86400000000 AND (recorded_at < $2 OR recorded_at = $2 AND (consumer < $3 OR consumer = $3 AND message_id < $4))
          ORDER BY recorded_at DESC, consumer DESC, message_id DESC LIMIT $5) AS l) AS g
{and_end $5}
LEFT JOIN inbox_stored AS o FORCE INDEX (inbox_stored_id) ON o.consumer = g.consumer AND o.message_id = g.message_id
LEFT JOIN inbox_stored AS r FORCE INDEX (inbox_stored_id) ON r.consumer = {retry_queue g.consumer} AND r.message_id = g.message_id
WHERE e.ended OR LENGTH($1) = 0 OR g.consumer = $1
ORDER BY g.at DESC, g.consumer DESC, g.message_id DESC;

-- The columns of read_inbox_message and read_outbox_message after the consumer. {1} is the finish time.
-- part: detail
{shown}, o.due_at, o.lease_until, o.erased_at IS NOT NULL,
       o.tenant_id, COALESCE(o.idempotency_key, ''), COALESCE(o.ordering_key, ''), COALESCE(o.content_type, ''), COALESCE(o.source, ''),
       COALESCE(o.lease_owner, ''), o.metadata, o.occurred_at, {1}, LENGTH(o.payload), CASE WHEN $2 THEN o.payload END

-- name: read_inbox_message
SELECT o.seq, o.consumer, {detail IF(o.stripped, NULL, o.finished_at)} FROM inbox_stored AS o WHERE o.seq = $1;

-- name: read_outbox_message
SELECT o.seq, '', {detail o.finished_at} FROM outbox_messages AS o WHERE o.seq = $1;

-- name: read_inbox_last_number
SELECT COALESCE(MAX(seq), 0) FROM inbox_stored;

-- name: read_outbox_last_number
SELECT COALESCE(MAX(seq), 0) FROM outbox_messages;

-- part: preview_fits
(LENGTH(o.payload) <= $3 AND (NOT $4 OR LENGTH(o.metadata) <= $3))

-- part: preview
o.topic, o.message_id, LENGTH(o.payload), {preview_fits},
       CASE WHEN {preview_fits} THEN LEFT(o.payload, $2) END, CASE WHEN $4 AND {preview_fits} THEN o.metadata ELSE '' END

-- name: read_inbox_previews
SELECT o.seq, o.consumer, {preview}
FROM {seqs $1} {row inbox_stored};

-- name: read_outbox_previews
SELECT o.seq, '', {preview}
FROM {seqs $1} {row outbox_messages};

-- name: find_next_outbox_topic
SELECT SUBSTRING_INDEX(SUBSTRING(identity, 2), x'00', 1) FROM outbox_messages_ids
WHERE identity >= CAST(CONCAT('i', $1) AS BINARY) AND identity < 'j' ORDER BY identity LIMIT 1;
