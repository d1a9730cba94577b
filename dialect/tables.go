package dialect

// This file contains no code. It lists the inbox tables and the statements that insert into, read
// or change each of them. Dialects are given in parentheses if an entry does not apply to all of
// them. A test compares the lists with the SQL files and prints the correct lists if they differ.
//
// To add a column to the inbox row that is filled from the message, such as idempotency_key, update
// the following places. For the migration, see CONTRIBUTING.md.
//
//  1. recordFinalKey (middleware/inbox.go) reads the message into an inbox.Key. An accepted message arrives as
//     an outboxstore.Envelope instead. When the inbox delivers a message itself, the Key is built in
//     inboxstore/subscriber_delivery.go.
//  2. begin takes the value as an argument. begin_batch reads it from keyJSON
//     (inboxstore/dedup_batch.go). append, append_binary and ledger read it from wireRow
//     (outboxstore/envelope_wire.go).
//  3. replay_ledger copies the value from inbox_stored, so that table needs the column too, unless
//     the value is in the message's metadata. The other inserting statements need no value.
//     MySQL's behind, postpone and requeue_records delete their row
//     from inbox_messages before the transaction ends.
//  4. Add the column to the reading statements that should return it.
//  5. Tests that revert migrations, in migrate and cmd/watermill-inbox, hard-code the latest one.
//
// tenant_id scopes the idempotency key: each tenant may use a key once. It does not indicate which
// tenant owns the row.
//
// inbox_messages: the inbox rows, called the ledger in statement names.
//
//	inserted by
//		batch.sql: begin_batch, begin_batch_keyless (postgres)
//		bulk.sql: begin_records, requeue_records (mysql)
//		dead.sql: replay_ledger
//		inbox.sql: begin, begin_keyless (mysql)
//		retry.sql: behind (mysql), postpone (mysql)
//		stored.sql: append (mysql), append_binary (postgres), append_one_binary (postgres), ledger (sqlite3)
//	read or changed by
//		backlog.sql: count_queues
//		batch.sql: begin_batch (mysql), find_batch_first, find_hook_records (postgres)
//		bulk.sql: begin_records (mysql), find_records, requeue_records, unstage_records
//		console.sql: inbox_failed, inbox_finished, inbox_handled, inbox_overview
//		consumer.sql: find_former, has_former
//		database.sql: notices (postgres), row_security (postgres), tables (postgres), warnings (postgres)
//		dead.sql: failures, list_dead, replay_ledger (mysql), unstage
//		failures.sql: dead_errors, failing_errors
//		fence.sql: before_fence (postgres), before_fence_one (postgres), fence (postgres, mysql), fence_bury (postgres, mysql), fence_bury_ledger (sqlite3), fence_ledger (sqlite3), fence_one (postgres), fence_one_restoring (postgres)
//		find.sql: find_holder, find_message
//		hook_records.sql: mark_hook_record, read_hook_records
//		ignored.sql: delete_ignored_inbox_rows (sqlite3), drop_ignored (postgres, mysql)
//		inbox.sql: begin (postgres), exists, faults (postgres, mysql), find_first, find_first_keyless (mysql), has_own_rows (postgres), has_tenant_keys, redirecting_trigger (postgres)
//		inbox_cancel.sql: record
//		inbox_erase.sql: erase_digests, find_messages, inbox_consumers, insert_stripped, record_listed, scan_attempts, scan_failures, scan_messages, scan_processed
//		inbox_forget.sql: delete_inbox, page, writers (postgres)
//		indexes.sql: drop_indexes (postgres, mysql), missing_indexes (postgres, mysql)
//		leased.sql: before_lease (postgres), complete_lease, expire, lease, lease_left (sqlite3), release_lease, renew_lease
//		lifecycle.sql: count_by_topic, retry_leased (postgres)
//		purge.sql: delete_inbox, delete_stripped, lock_stored, lock_stored_of, oldest_inbox
//		registry.sql: known_consumers
//		retry.sql: behind (mysql), list_postponed, postpone (mysql)
//		schema.sql: inspect
//		search.sql: inbox_newest
//		state.sql: inbox_displaced
//		stored.sql: append (mysql), append_binary (postgres, sqlite3), append_one_binary (postgres), before_find (postgres, sqlite3), claim_bounded (sqlite3, mysql), claim_due_keys (postgres, mysql), claim_marked (postgres), find, stats
//
// inbox_stored: accepted, retrying and dead messages.
//
//	inserted by
//		dead.sql: bury
//		edit.sql: keep_as_was
//		inbox_erase.sql: insert_stripped
//		retry.sql: behind, postpone
//		stored.sql: append (mysql), append_binary (postgres, sqlite3), append_one_binary (postgres)
//	read or changed by
//		accept.sql: inherit_must_run
//		attempts.sql: lock_leased
//		backlog.sql: count_queues, first_keyed
//		bulk.sql: begin_records, bury_records, find_records, forget_records, lock_records, requeue_records, unstage_records
//		console.sql: inbox_delayed, inbox_failed, inbox_finished, inbox_handled, inbox_last, inbox_open, inbox_overview, inbox_previews, inbox_row
//		database.sql: notices (postgres), row_security (postgres), sequence_warnings (postgres, mysql), tables (postgres), warnings (postgres)
//		dead.sql: bury (mysql), consumers, discard_dead, failures, list_dead, replay_ledger
//		digests.sql: content_without_digest, lock_idle, scan_dead, scan_retries, set_digest
//		edit.sql: edit, hold_dead, keep_as_was, read_as_was
//		failures.sql: back_off, dead_errors, expired_leases, failing_errors
//		fence.sql: before_fence (postgres), before_fence_one (postgres), fence, fence_bury, fence_bury_ledger (sqlite3), fence_ledger (sqlite3), fence_one (postgres), fence_one_restoring (postgres), start
//		find.sql: find_former_holder, find_message, find_reused, reused_queues
//		ignored.sql: delete_ignored_stored_rows (sqlite3), drop_ignored (postgres, mysql), read_history
//		inbox.sql: find_dead_letter
//		inbox_cancel.sql: cancel, lock, reschedule, unclaim
//		inbox_erase.sql: cancel_listed, erase, erase_listed, find_messages, insert_stripped (mysql), lock_available, payload, scan_messages
//		inbox_forget.sql: delete_stored, lock_stored, page
//		indexes.sql: drop_indexes (mysql), missing_indexes (mysql)
//		lifecycle.sql: count_by_topic, count_retrying, delete_record, find_copies, find_record, find_unprocessed, lock_record, move_record, read_record, relabel_record, replace_message, retry_leased, set_must_run, update_record
//		overruns.sql: message_id
//		poll.sql: poll
//		purge.sql: copies, delete_expired, delete_inbox, delete_related, delete_related_failures (sqlite3), delete_retries, delete_stripped, lock_stored, lock_stored_of, oldest_inbox, oldest_stored, oldest_stored_of, remaining_dead, strip
//		retry.sql: behind (mysql), find_stored, leave_backlog, list_postponed, merge_keys, postpone, postpone_again, postponed, retried, retry_now, summarize_stored, topic_head, unpostpone
//		schema.sql: inspect
//		search.sql: inbox_contents, inbox_newest
//		state.sql: inbox_blocked, inbox_canceled, inbox_displaced, inbox_originals, inbox_page, inbox_rows, inbox_unfinished
//		stored.sql: append (mysql), append_binary (postgres, sqlite3), append_one_binary (postgres), before_claim_one (postgres), behind (postgres), claim_bounded (sqlite3, mysql), claim_due_keys (postgres, mysql), claim_keyless (postgres), claim_keyless_one (postgres), claim_marked (postgres), claimable, find, ledger (sqlite3), reject, release, renew, reserve (postgres), stats
//		throttle.sql: convert_times (sqlite3), heads (sqlite3, mysql), heads_marked (postgres), installed (postgres, mysql), lease, leases, leases_marked (postgres), newest (sqlite3, mysql), newest_marked (postgres), oldest (sqlite3, mysql), oldest_marked (postgres), tenants (sqlite3, mysql), tenants_marked (postgres)
//		throttle_operator.sql: available (postgres), installed (postgres, mysql)
//
// inbox_failures: the number of failed deliveries of each message.
//
//	inserted by
//		dead.sql: fail
//		inbox_erase.sql: lock_failures
//	read or changed by
//		bulk.sql: forget_records
//		console.sql: inbox_delayed, inbox_failed, inbox_open
//		database.sql: notices (postgres), row_security (postgres), tables (postgres), warnings (postgres)
//		dead.sql: fail (mysql), failure_count, failures, forget, had_success, uncount, uncount_last
//		failures.sql: extend_grace, failing_errors
//		find.sql: find_message
//		hook_records.sql: read_hook_records
//		ignored.sql: drop_ignored (postgres, mysql), read_history
//		inbox_cancel.sql: cancel (mysql)
//		inbox_erase.sql: delete_failures, find_messages, scan_failures
//		indexes.sql: drop_indexes (mysql), missing_indexes (mysql)
//		lifecycle.sql: failing_for, set_must_run
//		purge.sql: delete_failures, delete_related (postgres, mysql), delete_related_failures (sqlite3), oldest_failure
//		retry.sql: list_postponed
//		schema.sql: inspect
