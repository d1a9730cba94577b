-- Statements that store the definitions of recurring messages, for MySQL and MariaDB.
-- The contracts are in ../postgres/recurring_definitions.sql.

-- name: list_definitions
SELECT name, cron, zone_hash, topic_hash, payload_hash, since, COALESCE(metadata_hash, ''), new_service, program
FROM outbox_messages_recurring WHERE schedule = $1 ORDER BY name;

-- name: write_definition
INSERT INTO outbox_messages_recurring (schedule, name, cron, zone_hash, topic_hash, payload_hash, since, metadata_hash, new_service, program)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10)
ON DUPLICATE KEY UPDATE cron = $3, zone_hash = $4, topic_hash = $5, payload_hash = $6, since = $7,
    metadata_hash = $8, new_service = $9, program = $10;
