package storage

// The engine of package queue claims (leases) rows from the outbox or an inbox queue, and later completes, releases or
// rejects them. A "cursor" is the position at which a store's next claim resumes its
// search, so a row that becomes claimable behind a cursor is missed until the cursor is rewound.

// ClaimOptions are the fields of an outboxstore.ClaimRequest that only the library sets. A row that they exclude still
// blocks the later rows with its ordering key.
type ClaimOptions struct {
	// Filter selects the topics of an outbox.
	Filter TopicFilter
	// Speculative is true if no commit or notification has announced rows, so the claim is likely to find none. The
	// store can then check with a cheap read before it begins a transaction.
	Speculative bool
	// FormerFilter is the filter of the forwarder's previous claim. It is nil unless a pause or resume has changed
	// the filter since. Cursors belong to a filter, so the store then drops them and searches all rows.
	FormerFilter *TopicFilter

	// Topic limits an inbox queue to the rows of one topic, and the rows that any handler of the
	// consumer can receive. A dialect with only the older claim statement ignores it.
	Topic string
	// OnExpiredLease, if set, is called for each row of an inbox queue whose expired lease the claim has taken over.
	// started is true if the row records that the delivery under the expired lease had started.
	OnExpiredLease func(seq int64, started bool)
	// Gate, if set, replaces the claim of an inbox queue. Package throttle uses it to enforce its limits.
	Gate Gate
}
