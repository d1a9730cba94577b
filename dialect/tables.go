package dialect

// This file has no code. It lists the tables of the inbox, with the statements that insert into each and those that read or change it. Behind a
// statement stand the dialects in which it does so, unless all do. A test compares the lists with the dialects, and prints them as they should be.
//
// A column of the inbox row that is filled from the message, such as idempotency_key, passes these places. For the migrations see CONTRIBUTING.md.
//
//  1. The message is read by keyOf (middleware/key.go) into inbox.Key, and an accepted one comes as outboxstore.Envelope. Key is also put together
//     where the inbox delivers a message itself: in deliver_message.go and memory_accept.go of inboxstore.
//  2. begin takes the value as an argument: dialects of others must go on working, see "To change what a statement takes" in statements.go.
//     begin_batch takes it from wireKey (inboxstore/begin_batch.go), and append and ledger take it from wireRow (outboxstore/envelope_wire.go).
//  3. replay_ledger copies it from inbox_stored, which so needs the column as well, unless the value is in its metadata. The other
//     statements that insert have no message: name_consumer, and behind, postpone and requeue_record of MySQL, whose row in inbox_messages is gone before the
//     transaction ends.
//  4. What shows it is among the statements that read. inboxstore/memory*.go does the same without a database.
//  5. Tests that take back migrations, in migrate and cmd/watermill-inbox, know which is the newest.
//
// tenant_id is part of the idempotency key: one key may be used once by each tenant. It does not say whose the row is.
//
// inbox_messages: the inbox rows, which the names of statements call the ledger.
//
//	inserted by
//		batch.sql: begin_batch
//		consumer.sql: name_consumer
//		dead.sql: replay_ledger
//		inbox.sql: begin
//		lifecycle.sql: requeue_record (mysql)
//		retry.sql: behind (mysql), postpone (mysql)
//		stored.sql: append (postgres, mysql), ledger (sqlite3)
//	read or changed by
//		batch.sql: begin_batch (mysql), find_batch, find_batch_first
//		console.sql: inbox_failed, inbox_finished, inbox_handled, inbox_overview
//		consumer.sql: find_former, has_former
//		database.sql: drop_indexes (postgres), missing_indexes (postgres), notices (postgres), tables (postgres), warnings (postgres)
//		dead.sql: failures, list_dead, replay, replay_failures, replay_ledger (mysql), unstage
//		failures.sql: dead_errors, failing_errors
//		fence.sql: fence (postgres, mysql), fence_bury (postgres, mysql), fence_bury_ledger (sqlite3), fence_ledger (sqlite3)
//		find.sql: find_holder, find_message
//		inbox.sql: before_purge (postgres), begin (postgres), exists, faults (postgres), find, find_first, probe, purge
//		leased.sql: complete_lease, expire, lease, lease_left (sqlite3), release_lease, renew_lease
//		lifecycle.sql: count_by_topic, requeue_record (mysql), retry_exists (postgres)
//		retry.sql: behind (mysql), list_postponed, postpone (mysql)
//		stored.sql: append, before_find (postgres, sqlite3), claim_bounded, find, stats
//
// inbox_stored: accepted, waiting and dead messages.
//
//	inserted by
//		dead.sql: bury
//		edit.sql: keep_as_was
//		retry.sql: behind, postpone
//		stored.sql: append
//	read or changed by
//		console.sql: inbox_finished, inbox_last, inbox_open, inbox_overview, inbox_row
//		database.sql: notices (postgres), tables (postgres), warnings (postgres, mysql)
//		dead.sql: bury (mysql), consumers, discard_dead, list_dead, purge_rest, replay, replay_failures, replay_ledger
//		edit.sql: edit, hold_dead, keep_as_was, read_as_was
//		failures.sql: dead_errors
//		fence.sql: fence, fence_bury, fence_bury_ledger (sqlite3), fence_ledger (sqlite3)
//		find.sql: find_former_holder, find_message
//		inbox.sql: probe, purge, purge_stored
//		lifecycle.sql: count_by_topic, count_retrying, find_record, lock_record, replace_message, requeue_record, retry_exists, update_record
//		retry.sql: behind (mysql), list_postponed, postpone (mysql), postpone_again, postponed, purge_waiting, retried, retry_now, unpostpone
//		stored.sql: append, behind (postgres), claim_bounded, find, ledger (sqlite3), reject, release, renew, reserve (postgres), stats
//
// inbox_failures: how often deliveries of a message have failed.
//
//	inserted by
//		dead.sql: fail
//	read or changed by
//		console.sql: inbox_failed
//		database.sql: notices (postgres), tables (postgres), warnings (postgres)
//		dead.sql: fail (mysql), failures, forget, purge_failures, purge_rest (postgres, mysql), purge_rest_failures (sqlite3), replay_failures, uncount, uncount_last
//		failures.sql: failing_errors
//		find.sql: find_message
//		inbox.sql: probe
//		lifecycle.sql: failing_for
//		retry.sql: list_postponed
