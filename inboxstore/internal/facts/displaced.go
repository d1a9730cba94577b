package facts

import (
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// One consumer's rows with one ID can hold different messages, because dead and retrying messages have no inbox row that
// would reserve their ID. The message with the inbox row holds the ID. If there is none, the one in the retry queue
// does. A dead or retrying row of any other message is displaced. Operators must still see it, and a change of the
// holder must not delete it.

// key returns the identity of the message in f.
func (f Row) key() inbox.Key {
	return inbox.Key{
		Consumer:       f.Consumer,
		MessageID:      f.MessageID,
		Tenant:         f.Tenant,
		IdempotencyKey: f.IdempotencyKey,
		Digest:         f.Digest,
	}
}

// isDeadOrRetrying reports whether f is a stored row whose message has no inbox row of its own.
func (f Row) isDeadOrRetrying() bool {
	return f.Table == TableStored && (f.RowState == record.Dead || rowformat.IsRetryQueue(f.Queue))
}

// markDisplaced sets the field displaced of each row.
func (rows Rows) markDisplaced() {
	for i, f := range rows {
		if !f.isDeadOrRetrying() {
			continue
		}

		holder := rows.holder(f.Consumer)
		rows[i].Displaced = holder != nil && record.Conflicts(holder.key(), f.key())
	}
}

// holder returns the consumer's inbox row, or else its row in the retry queue, or nil.
func (rows Rows) holder(consumer string) (holder *Row) {
	for i, f := range rows {
		if f.Table == TableInbox && f.Consumer == consumer {
			return &rows[i]
		}
		if f.Table == TableStored && f.Queue == rowformat.RetryQueue(consumer) {
			holder = &rows[i]
		}
	}
	return holder
}

// computeMissingDigests sets the digests that markDisplaced needs. That takes a payload, so it skips the rows that have
// no digest to be compared with.
func (s *Reader) computeMissingDigests(ctx context.Context, rows Rows) error {
	for i, f := range rows {
		hasDigest := func(other Row) bool { return other.Consumer == f.Consumer && other.Digest != 0 }
		if !f.isDeadOrRetrying() || f.Digest != 0 || !slices.ContainsFunc(rows, hasDigest) {
			continue
		}

		digest, err := s.records.ComputeMissingDigest(ctx, f.Seq)
		if err != nil {
			return err
		}
		rows[i].Digest = digest
	}

	return nil
}
