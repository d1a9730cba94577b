-- Statements for the message counts that the console shows, for PostgreSQL.
--
-- Each count is added to a row for its minute and to a row for its hour, so that the console reads
-- 24 rows for a day instead of 1,440. Periods start at multiples of their length since the epoch.

-- Adds counts. Rows are written in primary key order, so concurrent writers cannot deadlock.
--
-- Arguments: $1 a JSON array of {box, name, processed, failed, dead, age}, with at most one entry per
-- box and name. age is the number of microseconds since the counts were taken.
-- name: add_counts
INSERT INTO inbox_schema_activity AS a (box, minutes, minute_at, name, processed, failed, dead, active_at)
SELECT g.box, p.minutes, to_timestamp(floor(extract(epoch FROM t.at) / (60 * p.minutes)) * 60 * p.minutes), g.name,
       g.processed, g.failed, g.dead, t.at
FROM json_to_recordset($1::text::json) AS g(box text, name text, processed bigint, failed bigint, dead bigint, age bigint),
     LATERAL (SELECT now() - g.age * interval '1 microsecond' AS at) AS t, (VALUES (1), (60)) AS p(minutes)
ORDER BY g.box COLLATE "C", 2, 3, g.name COLLATE "C"
ON CONFLICT (box, minutes, minute_at, name) DO UPDATE
SET processed = a.processed + excluded.processed, failed = a.failed + excluded.failed, dead = a.dead + excluded.dead,
    active_at = greatest(a.active_at, excluded.active_at);

-- Returns the counts of the latest periods: name, number of periods before the current one,
-- processed, failed, dead and NULL. It also returns one row per name, with zeros and the time of its
-- last activity.
--
-- Arguments: $1 box, $2 length of a period in minutes (1 or 60), $3 number of periods.
-- name: read_counts
SELECT name, (floor(extract(epoch FROM now()) / (60 * minutes)) - floor(extract(epoch FROM minute_at) / (60 * minutes)))::bigint,
       processed, failed, dead, NULL::bigint
FROM inbox_schema_activity
WHERE box = $1::text AND minutes = $2::int AND minute_at > now() - $2::int * $3::int * interval '1 minute'
UNION ALL
SELECT name, 0, 0, 0, 0, (extract(epoch FROM max(active_at)) * 1000000)::bigint
FROM inbox_schema_activity WHERE box = $1::text AND minutes = 60 GROUP BY name;
