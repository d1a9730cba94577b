package inboxstore

import (
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// One consumer's rows with one ID can hold different messages, because dead and retrying messages have no inbox row that
// would reserve their ID. The message with the inbox row holds the ID. If there is none, the one in the retry queue
// does. A dead or retrying row of any other message is displaced. Operators must still see it, and a change of the
// holder must not delete it.

// key returns the identity of the message in f.
func (f fact) key() inbox.Key {
	return inbox.Key{
		Consumer:       f.Consumer,
		MessageID:      f.MessageID,
		Tenant:         f.Tenant,
		IdempotencyKey: f.IdempotencyKey,
		Digest:         f.digest,
	}
}

// isDeadOrRetrying reports whether f is a stored row whose message has no inbox row of its own.
func (f fact) isDeadOrRetrying() bool {
	return f.table == tableStored && (f.state == storedDead || rowformat.IsRetryQueue(f.queue))
}

// markDisplaced sets the field displaced of each row.
func (rows facts) markDisplaced() {
	for i, f := range rows {
		if !f.isDeadOrRetrying() {
			continue
		}

		holder := rows.holder(f.Consumer)
		rows[i].displaced = holder != nil && conflicts(holder.key(), f.key())
	}
}

// holder returns the consumer's inbox row, or else its row in the retry queue, or nil.
func (rows facts) holder(consumer string) (holder *fact) {
	for i, f := range rows {
		if f.table == tableInbox && f.Consumer == consumer {
			return &rows[i]
		}
		if f.table == tableStored && f.queue == rowformat.RetryQueue(consumer) {
			holder = &rows[i]
		}
	}
	return holder
}

// computeMissingDigests sets the digests that markDisplaced needs. That takes a payload, so it skips the rows that have
// no digest to be compared with.
func (s *sqlFacts) computeMissingDigests(ctx context.Context, rows facts) error {
	for i, f := range rows {
		hasDigest := func(other fact) bool { return other.Consumer == f.Consumer && other.digest != 0 }
		if !f.isDeadOrRetrying() || f.digest != 0 || !slices.ContainsFunc(rows, hasDigest) {
			continue
		}

		digest, err := s.records.computeMissingDigest(ctx, f.Seq)
		if err != nil {
			return err
		}
		rows[i].digest = digest
	}

	return nil
}
