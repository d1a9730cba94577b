-- Statements for the message counts that the console shows, for MySQL and MariaDB.
-- The contracts are in ../postgres/activity.sql.

-- name: add_counts
INSERT INTO inbox_schema_activity (box, minutes, minute_at, name, processed, failed, dead, active_at)
SELECT g.in_box, p.span, ({now} - g.age) DIV (60000000 * p.span) * 60000000 * p.span, g.of_name,
       g.add_processed, g.add_failed, g.add_dead, {now} - g.age
FROM JSON_TABLE($1, '$[*]' COLUMNS (in_box VARBINARY(6) PATH '$.box', of_name VARBINARY(255) PATH '$.name', age BIGINT PATH '$.age',
    add_processed BIGINT PATH '$.processed', add_failed BIGINT PATH '$.failed', add_dead BIGINT PATH '$.dead')) AS g
CROSS JOIN (SELECT 1 AS span UNION ALL SELECT 60) AS p
ORDER BY 1, 2, 3, 4
ON DUPLICATE KEY UPDATE processed = processed + VALUES(processed), failed = failed + VALUES(failed), dead = dead + VALUES(dead),
    active_at = GREATEST(active_at, VALUES(active_at));

-- name: read_counts
SELECT name, {now} DIV (60000000 * minutes) - minute_at DIV (60000000 * minutes), processed, failed, dead, NULL
FROM inbox_schema_activity WHERE box = $1 AND minutes = $2 AND minute_at > {now} - CAST($2 * $3 AS SIGNED) * 60000000
UNION ALL
SELECT name, 0, 0, 0, 0, MAX(active_at) FROM inbox_schema_activity WHERE box = $1 AND minutes = 60 GROUP BY name;
