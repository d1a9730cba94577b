package inboxstore

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// Lookup selects the message that [Store.Find] searches for.
type Lookup = inbox.Lookup

// Find returns the state of a message, with a finding for each consumer that has a record of it.
// The saved original of an edited message is an additional finding. The result is empty if there is
// no record. Changes made by uncommitted transactions are not visible.
//
// A dead or retrying message whose ID a different message has taken is an additional finding too. It follows
// the finding of that other message.
//
// If another payload arrives with an ID that is already in use, it can be stored as a dead message under a generated ID
// that starts with "reused-". A lookup by message ID also lists these rows, up to 100 for each consumer. They follow
// the message's own findings, and their [inbox.Finding.MessageID] is the row's ID. Releases with row format 3 generated
// IDs that do not reveal the original ID. Find reports their rows only if the message ID is the UUID, and only among a
// consumer's first 1,000 "reused-" rows, ordered by ID.
//
// A lookup by idempotency key returns, for each consumer, the processed, accepted or leased message
// that has the key. If a consumer has none, Find searches its dead and retrying messages instead;
// [inbox.Lookup.Latest] limits how many it scans.
func (s *Store) Find(ctx context.Context, l Lookup) (found []inbox.Finding, err error) {
	if err := errors.Join(l.Validate(), s.Validate()); err != nil {
		return nil, err
	}
	return s.operator.Find(ctx, l)
}
