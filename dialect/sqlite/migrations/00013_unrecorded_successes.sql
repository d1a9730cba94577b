-- This migration is compatible. The PostgreSQL file describes the column.

-- +goose Up
ALTER TABLE inbox_failures ADD had_success INTEGER NOT NULL DEFAULT 0;

-- +goose Down
ALTER TABLE inbox_failures DROP had_success;
