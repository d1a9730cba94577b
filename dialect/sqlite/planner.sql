-- The statement that selects the NAME_indexed variants of other statements, for SQLite.

-- Reports whether the indexes of migration 5 exist. The library replaces each name with the
-- configured one in double quotes, which trim removes.
-- name: has_indexes
SELECT count(*) = 8 FROM sqlite_master
WHERE type = 'index' AND name IN (
    trim('inbox_stored_keyed', '"'), trim('inbox_stored_failed', '"'), trim('inbox_stored_failed_key', '"'), trim('inbox_stored_seq', '"'),
    trim('outbox_messages_keyed', '"'), trim('outbox_messages_topic', '"'), trim('outbox_messages_listed', '"'), trim('outbox_messages_seq', '"'));
