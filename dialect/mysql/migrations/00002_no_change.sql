-- +goose Up

-- Migration 2 changes only PostgreSQL. This file keeps the numbers equal on every database, without
-- a gap that some migration tools reject.
SELECT 1;

-- +goose Down
SELECT 1;
