package subscriber_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/subscriber"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// openAcceptedQueue returns the consumer's queue in store, which a test claims from by hand.
func openAcceptedQueue(store *inboxstore.Store, consumer string) subscriber.AcceptedQueue {
	type protocolWithPauses struct {
		storeapi.Inbox
		pauses.Source
	}
	return subscriber.OpenAcceptedQueue(protocolWithPauses{Inbox: storeapi.InboxOf(store), Source: store}, consumer)
}
