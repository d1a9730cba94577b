// Package storetest provides conformance test suites for inbox stores, outbox stores and units of
// work. The built-in stores run these suites. Run them to check a custom dialect or driver adapter
// against the same guarantees:
//
//	func TestInbox(t *testing.T) {
//		storetest.Inbox(t, storetest.InboxHarness{
//			New:      newStore,
//			Features: storetest.Features{DeferredKeys: true},
//		})
//	}
//
// The suites are:
//
//   - [UnitOfWork]: commits, rollbacks, savepoints and joined transactions.
//   - [Inbox]: deduplication, dead messages and retention.
//   - [Leased]: leased mode, in which the handler runs outside a transaction.
//   - [Stored]: the durable inbox and the retry queue.
//   - [Outbox]: the transactional outbox and its forwarder.
//   - [Find]: message lookup, failure groups and editing of dead messages.
//
// Unlike the other packages under tests, this package is part of the manual, so the compatibility
// policy covers it. A minor release may add tests to any suite.
//
// Each suite takes a harness, whose New function is called for every subtest. New must use a
// separate database on each call, with the library's tables migrated and empty. It should also
// register a cleanup function that checks for leaked connections.
//
// Each subtest's name starts with the IDs of the guarantees that it checks, such as A1. The
// guarantees are listed in docs/guarantees.md. Some subtests have nested steps that share their
// database, so select a whole subtest with -run.
package storetest
