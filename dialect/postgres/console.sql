-- Console statements for PostgreSQL.
--
-- Each list statement scans a limited number of rows after a cursor and then applies the topic and
-- error filters, so a filter that rarely matches does not lengthen the scan. If the scan reaches
-- the limit, the statement returns an extra row with an empty state, which holds the cursor of the
-- last scanned row.
--
-- Times are passed as microseconds since 1970. The statements do not use now(), because messages that
-- were added after the start of the transaction would seem to be due in the future.

-- Counts the messages in each queue of inbox_stored for the console. One statement covers all
-- queues, because the console polls it. Each count examines at most $1 rows.
--
-- Returns the queue; the numbers of due, not yet due, and leased messages; the due time of the
-- oldest due message; and whether the scan of messages with an ordering key reached the limit. A
-- consumer that appears only in inbox_messages gets a row with zero counts.
--
-- The console uses the second count only to learn whether count_inbox_delayed, which reads 1,000 rows, has
-- missed any. That count therefore stops at 1,001 messages without an ordering key.
--
-- Each count has an ORDER BY, which makes the planner use the index. With only a LIMIT, it expects
-- to find enough rows early in a sequential scan, and may then read the whole table for each queue.
-- name: count_inbox_unfinished
SELECT k.consumer, free.due + keyed.due, free.later + keyed.later, free.leased + keyed.leased,
       (extract(epoch FROM greatest(least(free.since, keyed.since), '0001-01-01')) * 1000000)::bigint, keyed.looked >= $1::int
FROM ({consumers_of inbox_stored} UNION {consumers_of inbox_messages}) AS k
CROSS JOIN LATERAL (
    SELECT (SELECT count(*) FROM (SELECT FROM inbox_stored AS o WHERE o.consumer = k.consumer AND o.state = 'accepted' AND o.ordering_key IS NULL
                                    AND o.due_at <= statement_timestamp() ORDER BY o.due_at, o.seq LIMIT $1::int) AS c) AS due,
           (SELECT count(*) FROM (SELECT FROM inbox_stored AS o WHERE o.consumer = k.consumer AND o.state = 'accepted' AND o.ordering_key IS NULL
                                    AND o.due_at > statement_timestamp() ORDER BY o.due_at, o.seq LIMIT 1001) AS c) AS later,
           (SELECT count(*) FROM (SELECT FROM inbox_stored AS o WHERE o.consumer = k.consumer AND o.state = 'leased' AND o.ordering_key IS NULL
                                  ORDER BY o.lease_until, o.seq LIMIT $1::int) AS c) AS leased,
           (SELECT o.due_at FROM inbox_stored AS o WHERE o.consumer = k.consumer AND o.state = 'accepted' AND o.ordering_key IS NULL
              AND o.due_at <= statement_timestamp() ORDER BY o.due_at, o.seq LIMIT 1) AS since) AS free
CROSS JOIN LATERAL (
    SELECT count(*) FILTER (WHERE c.state = 'accepted' AND c.due_at <= statement_timestamp()) AS due, count(*) FILTER (WHERE c.state = 'accepted' AND c.due_at > statement_timestamp()) AS later,
           count(*) FILTER (WHERE c.state = 'leased') AS leased, count(*) AS looked, min(c.due_at) FILTER (WHERE c.state = 'accepted' AND c.due_at <= statement_timestamp()) AS since
    FROM (SELECT o.state, o.due_at FROM inbox_stored AS o WHERE o.consumer = k.consumer AND o.state IN ('accepted', 'leased') AND o.ordering_key IS NOT NULL
          ORDER BY o.ordering_key, o.seq LIMIT $1::int) AS c) AS keyed;

-- Counts the due, not yet due and leased outbox messages for the console. It returns one row with
-- the columns of count_inbox_unfinished, except for the queue name.
-- name: count_outbox_unfinished
WITH keyed AS MATERIALIZED (
    SELECT state, due_at FROM outbox_messages
    WHERE state IN ('pending', 'leased') AND ordering_key IS NOT NULL ORDER BY ordering_key, seq LIMIT $1::int
)
SELECT (SELECT count(*) FROM (SELECT FROM outbox_messages WHERE state = 'pending' AND ordering_key IS NULL AND due_at <= statement_timestamp() ORDER BY due_at, seq LIMIT $1::int) AS c)
           + (SELECT count(*) FROM keyed WHERE state = 'pending' AND due_at <= statement_timestamp()),
       (SELECT count(*) FROM (SELECT FROM outbox_messages WHERE state = 'pending' AND ordering_key IS NULL AND due_at > statement_timestamp() ORDER BY due_at, seq LIMIT $1::int) AS c)
           + (SELECT count(*) FROM keyed WHERE state = 'pending' AND due_at > statement_timestamp()),
       (SELECT count(*) FROM (SELECT FROM outbox_messages WHERE state = 'leased' AND ordering_key IS NULL ORDER BY lease_until, seq LIMIT $1::int) AS c)
           + (SELECT count(*) FROM keyed WHERE state = 'leased'),
       (extract(epoch FROM greatest(least(
           (SELECT due_at FROM outbox_messages WHERE state = 'pending' AND ordering_key IS NULL AND due_at <= statement_timestamp() ORDER BY due_at, seq LIMIT 1),
           (SELECT min(due_at) FROM keyed WHERE state = 'pending' AND due_at <= statement_timestamp())), '0001-01-01')) * 1000000)::bigint,
       (SELECT count(*) FROM keyed) >= $1::int;

-- For each queue, counts the messages that are not yet due. Returns the queue, the number of
-- scheduled messages (which have never failed), the number of retrying messages, and how many of
-- the retrying messages have no row in inbox_failures (0 for a retry queue). Per queue, it examines
-- up to $1 messages with an ordering key and up to $1 without.
-- name: count_inbox_delayed
SELECT k.consumer, n.* FROM {consumers_of inbox_stored} AS k CROSS JOIN LATERAL (
    SELECT count(*) FILTER (WHERE rejections = 0), count(*) FILTER (WHERE rejections > 0),
           count(*) FILTER (WHERE rejections > 0 AND NOT ({is_retry_queue k.consumer}) AND NOT EXISTS (
               SELECT FROM inbox_failures AS f WHERE f.consumer = k.consumer AND f.message_id = c.message_id OFFSET 0)) FROM (
        SELECT * FROM (SELECT o.message_id, o.rejections FROM inbox_stored AS o WHERE o.consumer = k.consumer AND o.state = 'accepted' AND o.ordering_key IS NULL AND o.due_at > statement_timestamp()
                       ORDER BY o.due_at, o.seq LIMIT $1::int) AS free
        UNION ALL
        SELECT message_id, rejections FROM (SELECT o.message_id, o.state, o.due_at, o.rejections FROM inbox_stored AS o WHERE o.consumer = k.consumer AND o.state IN ('accepted', 'leased') AND o.ordering_key IS NOT NULL
                                ORDER BY o.ordering_key, o.seq LIMIT $1::int) AS keyed
        WHERE state = 'accepted' AND due_at > statement_timestamp()) AS c) AS n;

-- Counts the outbox messages that are not yet due. It returns one row with the columns of
-- count_inbox_delayed: an empty consumer, the number of scheduled messages, the number of retrying
-- messages, and 0. The last column applies only to the inbox.
-- name: count_outbox_delayed
SELECT '', count(*) FILTER (WHERE rejections = 0), count(*) FILTER (WHERE rejections > 0), 0 FROM (
    SELECT * FROM (SELECT o.rejections FROM outbox_messages AS o WHERE o.state = 'pending' AND o.ordering_key IS NULL AND o.due_at > statement_timestamp()
                   ORDER BY o.due_at, o.seq LIMIT $1::int) AS free
    UNION ALL
    SELECT rejections FROM (SELECT o.state, o.due_at, o.rejections FROM outbox_messages AS o WHERE o.state IN ('pending', 'leased') AND o.ordering_key IS NOT NULL
                            ORDER BY o.ordering_key, o.seq LIMIT $1::int) AS keyed
    WHERE state = 'pending' AND due_at > statement_timestamp()) AS c;

-- The first $8 rows of the query {1} that precede the cursor $6 and $7, and have the minimum age $5.
-- part: finished_before
({1}
       AND (finished_at, seq) < ('epoch'::timestamptz + $6::bigint * interval '1 microsecond', $7::bigint)
       AND finished_at <= statement_timestamp() - $5::bigint * interval '1 microsecond'
     ORDER BY finished_at DESC, seq DESC LIMIT $8::int)

-- part: finished_columns
seq, topic, message_id, state, rejections, last_error, finished_at, erased_at, tenant_id

-- Lists processed or dead stored messages, newest first. The processed ones include the canceled ones,
-- and omit stripped rows, which have no content to search. It omits a dead message whose duplicate has an
-- inbox row, because that message was processed or accepted later.
--
-- Returns the sequence number, consumer, topic, message ID, state, failed deliveries, last error,
-- finish time, lease expiry, whether the message was erased, and its tenant.
--
-- $1 state, $2 consumer or '', $3 topic or '', $4 error substring or '', $5 minimum age in
-- microseconds, $6 and $7 cursor (time and sequence number), $8 scan limit.
-- name: list_inbox_finished
WITH looked AS MATERIALIZED (
    {finished_before SELECT consumer, idempotency_key, digest, {finished_columns} FROM inbox_stored WHERE state = $1::text AND NOT stripped}
    UNION ALL
    {finished_before SELECT consumer, idempotency_key, digest, {finished_columns} FROM inbox_stored WHERE $1::text = 'processed' AND state = 'canceled' AND NOT stripped}
    ORDER BY finished_at DESC, seq DESC LIMIT $8::int
)
SELECT o.seq, o.consumer, o.topic, o.message_id, o.state, o.rejections, coalesce(o.last_error, ''),
       (extract(epoch FROM o.finished_at) * 1000000)::bigint AS at, NULL::bigint, o.erased_at IS NOT NULL, o.tenant_id
FROM looked AS o
WHERE ($2::text = '' OR o.consumer = $2::text) AND ($3::text = '' OR o.topic = $3::text) AND ($4::text = '' OR strpos(o.last_error, $4::text) > 0)
  AND (o.state <> 'dead' OR NOT EXISTS (SELECT FROM inbox_messages AS m WHERE m.consumer = o.consumer AND m.message_id = o.message_id AND {same_message o} OFFSET 0))
UNION ALL
(SELECT seq, '', '', '', '', 0, '', (extract(epoch FROM finished_at) * 1000000)::bigint, NULL, false, '' FROM looked ORDER BY finished_at DESC, seq DESC LIMIT 1 OFFSET $8::int - 1)
ORDER BY at DESC, seq DESC;

-- Lists unfinished stored messages, earliest due time first. It scans each queue separately, to use
-- the index on the due time. In each queue, it examines at most 10,000 running messages with an
-- ordering key, and as many without.
--
-- Returns the columns of list_inbox_finished, with the due time instead of the finish time. A retrying
-- message that has a row in inbox_failures is returned with the state 'recorded' instead of its
-- stored state, 'accepted'.
--
-- $1 state, $2 consumer or '', $3 topic or '', $4 error substring or '', $5 true for messages that
-- are not yet due and false for due messages, $6 and $7 cursor (time and sequence number), $8 scan
-- limit, $9 name suffix of retry queues, or '' to skip them.
-- name: list_inbox_unfinished
WITH looked AS MATERIALIZED (
    SELECT o.* FROM {consumers_of inbox_stored} AS k CROSS JOIN LATERAL (
        (SELECT s.consumer, {open_columns} FROM inbox_stored AS s
         WHERE s.consumer = k.consumer AND $1::text = 'accepted' AND s.state = 'accepted' AND s.ordering_key IS NULL
           AND (s.due_at, s.seq) > (greatest('epoch'::timestamptz + $6::bigint * interval '1 microsecond', CASE WHEN $5::boolean THEN statement_timestamp() END), $7::bigint)
           AND s.due_at <= CASE WHEN $5::boolean THEN 'infinity' ELSE statement_timestamp() END
         ORDER BY s.due_at, s.seq LIMIT $8::int)
        UNION ALL
        (SELECT s.consumer, {open_columns} FROM inbox_stored AS s
         WHERE s.consumer = k.consumer AND $1::text = 'leased' AND s.state = 'leased' AND s.ordering_key IS NULL ORDER BY s.lease_until, s.seq LIMIT 10000)
        UNION ALL
        {keyed_page SELECT s.consumer, {open_columns} FROM inbox_stored AS s WHERE s.consumer = k.consumer AND s.state = $1::text AND {open_keyed s}}
    ) AS o
    WHERE ($2::text = '' OR k.consumer IN ($2::text, $2::text || $9::text)) AND ($9::text <> '' OR NOT ({is_retry_queue k.consumer}))
      AND o.state = $1::text AND (o.state = 'leased' OR (o.due_at > statement_timestamp()) = $5::boolean)
      AND (least(o.due_at, '9999-12-31 23:59:59.999999'), o.seq) > ('epoch'::timestamptz + $6::bigint * interval '1 microsecond', $7::bigint)
    ORDER BY o.due_at, o.seq LIMIT $8::int
)
SELECT o.seq, o.consumer, o.topic, o.message_id,
       CASE WHEN o.state = 'accepted' AND o.rejections > 0
                 AND EXISTS (SELECT FROM inbox_failures AS f WHERE f.consumer = {owner o.consumer} AND f.message_id = o.message_id OFFSET 0)
            THEN 'recorded' ELSE o.state END,
       o.rejections, coalesce(o.last_error, ''),
       (extract(epoch FROM least(greatest(o.due_at, '0001-01-01'), '9999-12-31 23:59:59.999999')) * 1000000)::bigint AS at, (extract(epoch FROM o.lease_until) * 1000000)::bigint, false, o.tenant_id
FROM looked AS o
WHERE ($3::text = '' OR o.topic = $3::text) AND ($4::text = '' OR strpos(o.last_error, $4::text) > 0)
UNION ALL
(SELECT seq, '', '', '', '', 0, '', (extract(epoch FROM least(greatest(due_at, '0001-01-01'), '9999-12-31 23:59:59.999999')) * 1000000)::bigint, NULL, false, ''
 FROM looked ORDER BY due_at, seq LIMIT 1 OFFSET $8::int - 1)
ORDER BY at, seq;

-- part: open_columns
s.seq, s.topic, s.message_id, s.state, s.rejections, s.last_error, s.due_at, s.lease_until, s.tenant_id

-- The next $8 unclaimed rows, or up to 10,000 running rows, of those that the query {1} selects from
-- the index inbox_stored_keyed or outbox_messages_keyed. These indexes lack the sequence number, so the
-- rows that have the page's last due time are all read and sorted.
-- part: keyed_page
(SELECT * FROM ({1} AND {keyed_rest} AND {free_at s} <= (SELECT max(due_at) FROM ({1} AND {keyed_rest} ORDER BY {free_at s} LIMIT $8::int) AS page)
                ORDER BY {free_at s} OFFSET 0) AS tied
         ORDER BY due_at, seq LIMIT $8::int)
        UNION ALL
        ({1} AND $1::text = 'leased' ORDER BY {free_at s} LIMIT 10000)

-- Whether the row s is unclaimed, follows the cursor, and is due or not due as $5 asks.
-- part: keyed_rest
$1::text <> 'leased'
  AND {free_at s} >= greatest('epoch'::timestamptz + $6::bigint * interval '1 microsecond', CASE WHEN $5::boolean THEN statement_timestamp() + interval '1 microsecond' END)
  AND {free_at s} <= CASE WHEN $5::boolean THEN 'infinity' ELSE statement_timestamp() END
  AND ((least(s.due_at, '9999-12-31 23:59:59.999999'), s.seq) > ('epoch'::timestamptz + $6::bigint * interval '1 microsecond', $7::bigint)) IS TRUE

-- Sorts those rows of rest whose time {1} is among the newest. PostgreSQL 12 would otherwise sort all
-- rows to break the ties.
-- part: looked
looked AS MATERIALIZED (
    SELECT * FROM (SELECT * FROM rest WHERE {1} >= (SELECT min({1}) FROM newest) ORDER BY {1} DESC OFFSET 0) AS tied
    ORDER BY {1} DESC, consumer DESC, message_id DESC LIMIT (SELECT count(*) FROM newest)
)

-- Lists the failure records of messages that are not processed, latest failure first. The record of a
-- processed ID is listed if a different message with that ID awaits a retry.
--
-- Returns the columns of list_inbox_finished, with the time of the last failure instead of the finish
-- time. If the message is awaiting a retry in inbox_stored, its sequence number and tenant are returned,
-- and its due time instead of the lease expiry. Otherwise they are 0, '' and NULL.
--
-- $1 consumer or '', $2 topic or '', $3 error substring or '', $4 minimum age in microseconds, $5
-- to $7 cursor (time, consumer and message ID), $8 scan limit.
-- name: list_inbox_failing
WITH rest AS NOT MATERIALIZED (
    SELECT consumer, topic, message_id, attempts, last_error, last_failed_at FROM inbox_failures
    WHERE last_failed_at <= 'epoch'::timestamptz + $5::bigint * interval '1 microsecond'
      AND (last_failed_at, consumer, message_id) < ('epoch'::timestamptz + $5::bigint * interval '1 microsecond', $6::text, $7::text)
      AND last_failed_at <= statement_timestamp() - $4::bigint * interval '1 microsecond'
), newest AS (SELECT last_failed_at FROM rest ORDER BY 1 DESC LIMIT $8::int), {looked last_failed_at}
SELECT coalesce(o.seq, 0), f.consumer, f.topic, f.message_id, 'failing', f.attempts, f.last_error, (extract(epoch FROM f.last_failed_at) * 1000000)::bigint AS at, o.due, false, coalesce(o.tenant_id, '')
FROM looked AS f LEFT JOIN LATERAL (
    SELECT s.seq, s.tenant_id, (extract(epoch FROM least(greatest(s.due_at, '0001-01-01'), '9999-12-31 23:59:59.999999')) * 1000000)::bigint AS due FROM inbox_stored AS s
    WHERE s.consumer IN (f.consumer, {retry_queue f.consumer}) AND s.message_id = f.message_id AND s.state = 'accepted' ORDER BY s.consumer LIMIT 1) AS o ON true
WHERE ($1::text = '' OR f.consumer = $1::text) AND ($2::text = '' OR f.topic = $2::text) AND ($3::text = '' OR strpos(f.last_error, $3::text) > 0)
  AND NOT EXISTS (SELECT FROM inbox_messages AS m WHERE m.consumer = f.consumer AND m.message_id = f.message_id AND (m.state = 'p') IS TRUE
                    AND NOT EXISTS (SELECT 1 FROM inbox_stored AS r WHERE r.consumer = {retry_queue f.consumer} AND r.message_id = f.message_id AND NOT ({same_message r}) OFFSET 0) OFFSET 0)
UNION ALL
(SELECT 0, consumer, '', message_id, '', 0, '', (extract(epoch FROM last_failed_at) * 1000000)::bigint, NULL, false, ''
 FROM looked ORDER BY last_failed_at DESC, consumer DESC, message_id DESC LIMIT 1 OFFSET $8::int - 1)
ORDER BY at DESC, consumer DESC, message_id DESC;

-- Lists the inbox rows of messages processed in the last 24 hours, newest first. The columns are
-- those of list_inbox_finished, without a number, topic or error. The state is 'handled' or 'canceled'. A
-- cancellation or erasure is recorded in the stored message, which can be in either of the consumer's queues.
-- Arguments: $1 consumer or '', $2 to $4 cursor (time, consumer and message ID), $5 scan limit.
-- name: list_inbox_processed
WITH rest AS NOT MATERIALIZED (
    SELECT consumer, message_id, recorded_at, tenant_id FROM inbox_messages
    WHERE state = 'p' AND recorded_at > statement_timestamp() - interval '24 hours' AND recorded_at <= 'epoch'::timestamptz + $2::bigint * interval '1 microsecond'
      AND (recorded_at, consumer, message_id) < ('epoch'::timestamptz + $2::bigint * interval '1 microsecond', $3::text, $4::text)
), newest AS (SELECT recorded_at FROM rest ORDER BY 1 DESC LIMIT $5::int), {looked recorded_at}
SELECT 0::bigint, h.consumer, '', h.message_id, CASE WHEN s.canceled THEN 'canceled' ELSE 'handled' END, 0, '',
       (extract(epoch FROM h.recorded_at) * 1000000)::bigint AS at, NULL::bigint, coalesce(s.erased, false), h.tenant_id
FROM looked AS h CROSS JOIN LATERAL (
    SELECT bool_or(o.state = 'canceled') AS canceled, bool_or(o.erased_at IS NOT NULL) AS erased FROM inbox_stored AS o
    WHERE o.consumer IN (h.consumer, {retry_queue h.consumer}) AND o.message_id = h.message_id) AS s
WHERE $1::text = '' OR h.consumer = $1::text
UNION ALL
(SELECT 0, consumer, '', message_id, '', 0, '', (extract(epoch FROM recorded_at) * 1000000)::bigint, NULL, false, ''
 FROM looked ORDER BY recorded_at DESC, consumer DESC, message_id DESC LIMIT 1 OFFSET $5::int - 1)
ORDER BY at DESC, consumer DESC, message_id DESC;

-- Returns one stored message in any state. Arguments: $1 sequence number, $2 whether to include the
-- payload. A stripped row has no finish time here, because it may only record the erasure of a message
-- that was never stored.
-- name: read_inbox_message
SELECT o.seq, o.consumer, o.topic, o.message_id, o.state, o.rejections, coalesce(o.last_error, ''),
       (extract(epoch FROM least(greatest(o.due_at, '0001-01-01'), '9999-12-31 23:59:59.999999')) * 1000000)::bigint, (extract(epoch FROM o.lease_until) * 1000000)::bigint,
       o.erased_at IS NOT NULL, o.tenant_id, coalesce(o.idempotency_key, ''), coalesce(o.ordering_key, ''), coalesce(o.content_type, ''), coalesce(o.source, ''), coalesce(o.lease_owner, ''),
       o.metadata, (extract(epoch FROM CASE WHEN isfinite(o.occurred_at) THEN least(o.occurred_at, '9999-12-31') END) * 1000000)::bigint,
       CASE WHEN NOT o.stripped THEN (extract(epoch FROM o.finished_at) * 1000000)::bigint END, octet_length(o.payload), CASE WHEN $2::boolean THEN o.payload END
FROM inbox_stored AS o WHERE o.seq = $1::bigint;

-- Lists dead, or published and canceled, outbox messages, newest first. The statements
-- list_outbox_finished, list_outbox_unfinished and read_outbox_message have the same arguments and columns
-- as their inbox_ counterparts. The consumer column is empty, because outbox messages have no consumer.
-- name: list_outbox_finished
WITH looked AS MATERIALIZED (
    {finished_before SELECT {finished_columns} FROM outbox_messages WHERE state = $1::text}
    UNION ALL
    {finished_before SELECT {finished_columns} FROM outbox_messages WHERE $1::text = 'forwarded' AND state = 'canceled'}
    ORDER BY finished_at DESC, seq DESC LIMIT $8::int
)
SELECT o.seq, '', o.topic, o.message_id, o.state, o.rejections, coalesce(o.last_error, ''), (extract(epoch FROM o.finished_at) * 1000000)::bigint AS at, NULL::bigint, o.erased_at IS NOT NULL, o.tenant_id
FROM looked AS o
WHERE $2::text = '' AND ($3::text = '' OR o.topic = $3::text) AND ($4::text = '' OR strpos(o.last_error, $4::text) > 0)
UNION ALL
(SELECT seq, '', '', '', '', 0, '', (extract(epoch FROM finished_at) * 1000000)::bigint, NULL, false, '' FROM looked ORDER BY finished_at DESC, seq DESC LIMIT 1 OFFSET $8::int - 1)
ORDER BY at DESC, seq DESC;

-- Like list_inbox_unfinished, for the outbox.
-- name: list_outbox_unfinished
WITH looked AS MATERIALIZED (
    SELECT * FROM (
        (SELECT seq, topic, message_id, state, rejections, last_error, due_at, lease_until, tenant_id FROM outbox_messages
         WHERE $9::text <> '' AND $1::text = 'pending' AND state = 'pending' AND ordering_key IS NULL
           AND (due_at, seq) > (greatest('epoch'::timestamptz + $6::bigint * interval '1 microsecond', CASE WHEN $5::boolean THEN statement_timestamp() END), $7::bigint)
           AND due_at <= CASE WHEN $5::boolean THEN 'infinity' ELSE statement_timestamp() END
         ORDER BY due_at, seq LIMIT $8::int)
        UNION ALL
        (SELECT seq, topic, message_id, state, rejections, last_error, due_at, lease_until, tenant_id FROM outbox_messages
         WHERE $1::text = 'leased' AND state = 'leased' AND ordering_key IS NULL ORDER BY lease_until, seq LIMIT 10000)
        UNION ALL
        {keyed_page SELECT {open_columns} FROM outbox_messages AS s WHERE s.state = $1::text AND {open_keyed s}}
    ) AS o
    WHERE o.state = $1::text AND (o.state = 'leased' OR (o.due_at > statement_timestamp()) = $5::boolean)
      AND (least(o.due_at, '9999-12-31 23:59:59.999999'), o.seq) > ('epoch'::timestamptz + $6::bigint * interval '1 microsecond', $7::bigint)
    ORDER BY o.due_at, o.seq LIMIT $8::int
)
SELECT o.seq, '', o.topic, o.message_id, o.state, o.rejections, coalesce(o.last_error, ''),
       (extract(epoch FROM least(greatest(o.due_at, '0001-01-01'), '9999-12-31 23:59:59.999999')) * 1000000)::bigint AS at, (extract(epoch FROM o.lease_until) * 1000000)::bigint, false, o.tenant_id
FROM looked AS o
WHERE $2::text = '' AND ($3::text = '' OR o.topic = $3::text) AND ($4::text = '' OR strpos(o.last_error, $4::text) > 0)
UNION ALL
(SELECT seq, '', '', '', '', 0, '', (extract(epoch FROM least(greatest(due_at, '0001-01-01'), '9999-12-31 23:59:59.999999')) * 1000000)::bigint, NULL, false, ''
 FROM looked ORDER BY due_at, seq LIMIT 1 OFFSET $8::int - 1)
ORDER BY at, seq;

-- Like read_inbox_message, for the outbox.
-- name: read_outbox_message
SELECT o.seq, '', o.topic, o.message_id, o.state, o.rejections, coalesce(o.last_error, ''),
       (extract(epoch FROM least(greatest(o.due_at, '0001-01-01'), '9999-12-31 23:59:59.999999')) * 1000000)::bigint, (extract(epoch FROM o.lease_until) * 1000000)::bigint,
       o.erased_at IS NOT NULL, o.tenant_id, coalesce(o.idempotency_key, ''), coalesce(o.ordering_key, ''), coalesce(o.content_type, ''), coalesce(o.source, ''), coalesce(o.lease_owner, ''),
       o.metadata, (extract(epoch FROM CASE WHEN isfinite(o.occurred_at) THEN least(o.occurred_at, '9999-12-31') END) * 1000000)::bigint,
       (extract(epoch FROM o.finished_at) * 1000000)::bigint, octet_length(o.payload), CASE WHEN $2::boolean THEN o.payload END
FROM outbox_messages AS o WHERE o.seq = $1::bigint;

-- Returns the highest sequence number in inbox_stored, or 0 if the table is empty.
-- name: read_inbox_last_number
SELECT coalesce((SELECT seq FROM inbox_stored ORDER BY seq DESC LIMIT 1), 0);

-- Like read_inbox_last_number, for outbox_messages.
-- name: read_outbox_last_number
SELECT coalesce((SELECT seq FROM outbox_messages ORDER BY seq DESC LIMIT 1), 0);

-- part: preview_fits
(octet_length(o.payload) <= $3::int AND (NOT $4::boolean OR octet_length(o.metadata) <= $3::int))

-- part: preview
o.topic, o.message_id, octet_length(o.payload), {preview_fits},
       CASE WHEN {preview_fits} THEN substring(o.payload FOR $2::int) END, CASE WHEN $4::boolean AND {preview_fits} THEN o.metadata ELSE '' END

-- Returns the beginning of the payloads of some stored messages, for the previews in a list.
--
-- Columns: sequence number, consumer, topic, message ID, payload size, whether the message is within
-- the size limit, payload and metadata. The last two are empty if it is not within the limit.
--
-- $1 JSON array of sequence numbers, $2 number of payload bytes to return, $3 size limit in bytes,
-- $4 whether to return the metadata, which must then be within the size limit too.
-- name: read_inbox_previews
SELECT o.seq, o.consumer, {preview}
FROM inbox_stored AS o WHERE o.seq = ANY (ARRAY(SELECT json_array_elements_text($1::text::json)::bigint));

-- Like read_inbox_previews, for the outbox.
-- name: read_outbox_previews
SELECT o.seq, '', {preview}
FROM outbox_messages AS o WHERE o.seq = ANY (ARRAY(SELECT json_array_elements_text($1::text::json)::bigint));

-- Returns the first topic of the outbox that does not sort before $1.
-- name: find_next_outbox_topic
SELECT topic FROM outbox_messages WHERE topic >= $1::text ORDER BY topic LIMIT 1;
