package delivery

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// Starter is implemented by the [inbox.Claim] of an inbox subscriber.
type Starter interface {
	// Start is called before each run of a handler that has no transaction. If the outcome is
	// [inbox.Fresh], the lease is current, and it is too late to cancel the message. The outcome is
	// [inbox.Duplicate] if the message is canceled, erased or processed.
	Start(ctx context.Context) (inbox.Outcome, error)
}
