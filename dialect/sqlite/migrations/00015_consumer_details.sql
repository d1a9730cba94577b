-- This migration is compatible. The PostgreSQL file describes the column.

-- +goose Up
ALTER TABLE inbox_schema_consumers ADD details TEXT;

-- +goose Down
ALTER TABLE inbox_schema_consumers DROP details;
