-- name: version
SELECT max(version) FROM inbox_schema;
