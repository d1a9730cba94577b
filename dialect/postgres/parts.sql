-- SQL fragments ("parts") that several statements for PostgreSQL share. A statement includes a part
-- with {NAME} or {NAME TEXT}. TEXT replaces {1} in the part. See Dialect.Queries.

-- The SQL fragments below depend on the queue names and metadata that package internal/storage/rowformat
-- defines. In inbox_stored, the consumer column holds a queue name: the consumer's name for its
-- main queue, or that name plus a fixed suffix for its retry queue.

-- The name of the retry queue of the consumer {1}.
-- part: retry_queue
({1} || ' (waits for its next try)')

-- Whether {1} is the name of a retry queue.
-- part: is_retry_queue
right({1}, 25) = ' (waits for its next try)'

-- The consumer that owns the queue {1}.
-- part: owner
CASE WHEN {is_retry_queue {1}} THEN left({1}, -25) ELSE {1} END

-- Maps the name {1} of a consumer's retry queue to the name of its main queue, and vice versa.
-- part: other_queue
CASE WHEN {is_retry_queue {1}} THEN left({1}, -25) ELSE {retry_queue {1}} END

-- Whether the row {1} of a retry queue is exempt from topic filters, so that any handler of its
-- consumer may receive it. This is true if the row has no topic, or if its metadata shows that it
-- was stored by Accept instead of delivered by a broker.
-- part: any_topic
({1}.topic = '' OR {1}.metadata LIKE '%"watermill-inbox-delivered":"%"accepted_":true_"%' AND NOT ({from_broker {1}}))

-- Whether the metadata of the row {1} marks it as a message from a broker.
-- part: from_broker
{1}.metadata LIKE '%"watermill-inbox-delivered":"%"broker_":true%'

-- Whether the metadata of the row {1} marks it as edited by an operator.
-- part: edited
{1}.metadata LIKE '%"watermill-inbox-delivered":"%"operator_edited_":true%'

-- Whether the inbox row m and the row {1} of inbox_stored, which have the same ID, are one message. It
-- repeats the rule of package knownid. A stored row without a digest still has its payload, so it matches
-- only if m has no digest either.
-- part: same_message
((m.idempotency_key = {1}.idempotency_key AND m.tenant_id = {1}.tenant_id)
 OR ((m.digest IS NULL OR m.digest = {1}.digest)
     AND (m.idempotency_key <> {1}.idempotency_key) IS NOT TRUE
     AND (m.tenant_id = '' OR {1}.tenant_id = '' OR m.tenant_id = {1}.tenant_id))) IS TRUE

-- The part of the consumer name {1} after its last slash. For both "handler" and "service/handler",
-- the result is "handler".
-- part: last_segment
reverse(split_part(reverse({1}), '/', 1))

-- The part of the row {1}'s consumer name after the first slash: "service/handler" becomes
-- "handler". A name without a slash is unchanged.
-- part: after_service
substr({1}.consumer, strpos({1}.consumer, '/') + 1)

-- True if the queue {1} of inbox_stored has no unprocessed copy of the message h. The alias h is
-- the inbox_messages row that the purge statement is about to delete.
-- part: not_in_queue
(SELECT 1 FROM inbox_stored AS f WHERE f.consumer = {1} AND f.message_id = h.message_id AND f.state NOT IN ('processed', 'canceled')) IS NULL

-- A condition that the inbox row h must meet to be purged. After a consumer is renamed from
-- "handler" to "service/handler", a dead or retrying copy of a processed message may remain in
-- inbox_stored under the old name. The condition is false while such a copy exists, because without
-- h a retry or replay would handle the message a second time.
-- part: not_stored_formerly
(strpos(h.consumer, '/') = 0
 OR {not_in_queue {last_segment h.consumer}} AND {not_in_queue {retry_queue {last_segment h.consumer}}}
    AND ({after_service h} = {last_segment h.consumer}
         OR {not_in_queue {after_service h}} AND {not_in_queue {retry_queue {after_service h}}}))

-- Whether the role may use the sequence {1}. nextval needs USAGE or UPDATE, and currval needs USAGE or
-- SELECT. A member of pg_read_all_data and pg_write_all_data has SELECT and UPDATE, but no USAGE.
-- part: may_use_sequence
(has_sequence_privilege({1}, 'USAGE') OR (has_sequence_privilege({1}, 'SELECT') AND has_sequence_privilege({1}, 'UPDATE')))

-- Whether the row {1} holds a broker's message that has never failed.
-- part: only_waited
({1}.last_error IS NULL AND {is_retry_queue {1}.consumer})

-- The time in the argument {1} of a purge.
-- part: purge_time
('epoch'::timestamptz + {1}::bigint * interval '1 microsecond')

-- The time of a purge's cursor {1}. 0 or less selects the start.
-- part: purge_cursor
CASE WHEN {1}::bigint > 0 THEN {purge_time {1}} ELSE '-infinity' END

-- The time {1} as a purge returns it, in microseconds since the Unix epoch.
-- part: purge_micros
(extract(epoch FROM greatest({1}, 'epoch')) * 1000000)::bigint

-- Deletes the rows m of the table {1} that the query old has located.
-- part: delete_old
DELETE FROM {1} AS m
USING unnest(ARRAY(SELECT part FROM old), ARRAY(SELECT place FROM old)) AS o(part, place)
WHERE m.ctid = o.place AND m.tableoid = o.part
