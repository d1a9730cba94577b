-- Text that several statements for SQLite share. See Dialect.Queries.

-- The time in microseconds since 1970.
-- part: now
CAST(unixepoch('subsec') * 1000000 AS INTEGER)

-- The following parts read the formats that internal/rowformat defines.

-- The retry queue of the consumer {1}.
-- part: retry_queue
({1} || ' (waits for its next try)')

-- Whether the name {1} is a retry queue.
-- part: is_retry_queue
substr({1}, -25) = ' (waits for its next try)'

-- The consumer that owns the queue {1}.
-- part: owner
CASE WHEN {is_retry_queue {1}} THEN substr({1}, 1, length({1}) - 25) ELSE {1} END

-- The other queue of the consumer that owns the queue {1}.
-- part: other_queue
CASE WHEN {is_retry_queue {1}} THEN substr({1}, 1, length({1}) - 25) ELSE {retry_queue {1}} END

-- Whether the row {1} of a retry queue is addressed by consumer alone.
-- part: any_topic
({1}.topic = '' OR {1}.metadata LIKE '%"watermill-inbox-delivered":"%"accepted_":true_"%' AND NOT ({from_broker {1}}))

-- Whether the header of the row {1} marks a broker's message.
-- part: from_broker
{1}.metadata LIKE '%"watermill-inbox-delivered":"%"broker_":true%'

-- Whether the row {1} holds an edited message from a broker.
-- part: edited
{1}.metadata LIKE '%"watermill-inbox-delivered":"%"operator_edited_":true%'

-- The consumer name {1} after its last slash. The bare and the qualified name of a handler have it in common.
-- part: last_segment
substr({1}, length(rtrim({1}, replace({1}, '/', ''))) + 1)

-- The consumer of the row {1} after its first slash.
-- part: after_service
substr({1}.consumer, instr({1}.consumer, '/') + 1)

-- Whether the queue {1} has no unhandled message with the id of the inbox row h.
-- part: not_in_queue
(SELECT 1 FROM inbox_stored AS f WHERE f.consumer = {1} AND f.message_id = h.message_id AND f.state <> 'processed') IS NULL

-- Whether the message of the inbox row h is not stored under the handler's bare name. Its replay there would need h.
-- part: not_stored_formerly
(instr(h.consumer, '/') = 0
 OR {not_in_queue {last_segment h.consumer}} AND {not_in_queue {retry_queue {last_segment h.consumer}}}
    AND ({after_service h} = {last_segment h.consumer}
         OR {not_in_queue {after_service h}} AND {not_in_queue {retry_queue {after_service h}}}))
