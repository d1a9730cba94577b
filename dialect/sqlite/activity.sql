-- Statements for the message counts that the console shows, for SQLite.
-- The contracts are in ../postgres/activity.sql.

-- WHERE true keeps ON CONFLICT from being parsed as a join condition.
-- name: add_counts
INSERT INTO inbox_schema_activity AS a (box, minutes, minute_at, name, processed, failed, dead, active_at)
SELECT g.value ->> 'box', p.minutes, g.at - g.at % (60000000 * p.minutes), g.value ->> 'name',
       g.value ->> 'processed', g.value ->> 'failed', g.value ->> 'dead', g.at
FROM (SELECT value, {now} - (value ->> 'age') AS at FROM json_each(?1)) AS g, (SELECT 1 AS minutes UNION ALL SELECT 60) AS p
WHERE true
ON CONFLICT (box, minutes, minute_at, name) DO UPDATE
SET processed = a.processed + excluded.processed, failed = a.failed + excluded.failed, dead = a.dead + excluded.dead,
    active_at = max(a.active_at, excluded.active_at);

-- name: read_counts
SELECT name, (SELECT {now}) / (60000000 * minutes) - minute_at / (60000000 * minutes), processed, failed, dead, NULL
FROM inbox_schema_activity WHERE box = ?1 AND {selective minutes = ?2} AND minute_at > {now} - ?2 * ?3 * 60000000
UNION ALL
SELECT name, 0, 0, 0, 0, max(active_at) FROM inbox_schema_activity WHERE box = ?1 AND {selective minutes = 60} GROUP BY name;
