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
