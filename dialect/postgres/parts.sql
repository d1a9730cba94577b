-- Text that several statements for PostgreSQL share. See Dialect.Queries.

-- The following parts read the formats that internal/rowformat defines.

-- The retry queue of the consumer {1}.
-- part: retry_queue
({1} || ' (waits for its next try)')

-- Whether the name {1} is a retry queue.
-- part: is_retry_queue
right({1}, 25) = ' (waits for its next try)'

-- The consumer that owns the queue {1}.
-- part: owner
CASE WHEN {is_retry_queue {1}} THEN left({1}, -25) ELSE {1} END

-- The other queue of the consumer that owns the queue {1}.
-- part: other_queue
CASE WHEN {is_retry_queue {1}} THEN left({1}, -25) ELSE {retry_queue {1}} END

-- Whether the row {1} of a retry queue is addressed by consumer alone.
-- part: any_topic
({1}.topic = '' OR {1}.metadata LIKE '%"watermill-inbox-delivered":"%"accepted_":true_"%' AND NOT ({from_broker {1}}))

-- Whether the header of the row {1} marks a broker's message.
-- part: from_broker
{1}.metadata LIKE '%"watermill-inbox-delivered":"%"broker_":true%'

-- Whether the row {1} holds an edited message from a broker.
-- part: edited
{1}.metadata LIKE '%"watermill-inbox-delivered":"%"operator_edited_":true%'
