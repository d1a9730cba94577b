-- Statements that store the definitions of recurring messages, for PostgreSQL.
--
-- In each statement, $1 is the schedule's name without a service. Times are microseconds since the
-- Unix epoch.

-- Returns the schedule's definition in each service.
-- name: list_definitions
SELECT name, cron, zone_hash, topic_hash, payload_hash, (extract(epoch FROM since) * 1000000)::bigint, COALESCE(metadata_hash, ''), new_service, program
FROM outbox_messages_recurring WHERE schedule = $1::text ORDER BY name;

-- Stores or replaces the schedule's definition in one service.
--
-- Further arguments: the columns that list_definitions returns.
-- name: write_definition
INSERT INTO outbox_messages_recurring (schedule, name, cron, zone_hash, topic_hash, payload_hash, since, metadata_hash, new_service, program)
VALUES ($1::text, $2::text, $3::text, $4::text, $5::text, $6::text, 'epoch'::timestamptz + $7::bigint * interval '1 microsecond',
    $8::text, $9::boolean, $10::text)
ON CONFLICT (schedule, name) DO UPDATE SET cron = excluded.cron, zone_hash = excluded.zone_hash,
    topic_hash = excluded.topic_hash, payload_hash = excluded.payload_hash, since = excluded.since,
    metadata_hash = excluded.metadata_hash, new_service = excluded.new_service, program = excluded.program;
