package inboxstore

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// Disabled is a store that turns deduplication off. It records nothing and treats every delivery as
// new.
type Disabled struct{}

// TryBegin returns [inbox.Fresh] for every valid key.
func (Disabled) TryBegin(_ context.Context, key inbox.Key) (inbox.Outcome, error) {
	return inbox.Fresh, key.Validate()
}

// RemembersNothing is a marker method that makes middleware.Shared handle each message in a
// separate transaction. Sharing a transaction requires inbox rows to show which messages were
// committed, and Disabled writes none.
func (Disabled) RemembersNothing() {}

// Complete does nothing.
func (Disabled) Complete(context.Context, inbox.Key) error { return nil }

// Abandon always returns true: there is no inbox row, so a redelivery is handled again.
func (Disabled) Abandon(context.Context, inbox.Key) (bool, error) { return true, nil }

// TryBeginBatch validates the keys and returns [inbox.Fresh] for each of them.
func (Disabled) TryBeginBatch(_ context.Context, keys []inbox.Key) ([]inbox.Outcome, error) {
	_, err := newKeyBatch(keys)
	return make([]inbox.Outcome, len(keys)), err // the zero value is Fresh
}

// Seen returns false for every valid key.
func (Disabled) Seen(_ context.Context, key inbox.Key) (bool, error) { return false, key.Validate() }
