-- This migration is compatible. The PostgreSQL file describes the columns.

-- +goose Up
ALTER TABLE inbox_messages ADD had_success INTEGER;
ALTER TABLE inbox_messages ADD hook_skipped INTEGER;

-- +goose Down
ALTER TABLE inbox_messages DROP had_success;
ALTER TABLE inbox_messages DROP hook_skipped;
