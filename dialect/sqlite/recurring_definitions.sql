-- Statements that store the definitions of recurring messages, for SQLite.
-- The contracts are in ../postgres/recurring_definitions.sql.

-- name: list_definitions
SELECT name, cron, zone_hash, topic_hash, payload_hash, since, COALESCE(metadata_hash, ''), new_service, program
FROM outbox_messages_recurring WHERE schedule = ?1 ORDER BY name;

-- name: write_definition
INSERT INTO outbox_messages_recurring (schedule, name, cron, zone_hash, topic_hash, payload_hash, since, metadata_hash, new_service, program)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10)
ON CONFLICT (schedule, name) DO UPDATE SET cron = excluded.cron, zone_hash = excluded.zone_hash,
    topic_hash = excluded.topic_hash, payload_hash = excluded.payload_hash, since = excluded.since,
    metadata_hash = excluded.metadata_hash, new_service = excluded.new_service, program = excluded.program;
