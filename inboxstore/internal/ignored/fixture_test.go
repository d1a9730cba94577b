package ignored_test

import (
	"testing"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
)

// fixture is an inbox whose tables a test can read and change. Its methods fail the test on an error.
type fixture struct {
	*inboxfixture.Inbox
	t *testing.T
}

func newFixture(t *testing.T) fixture { return fixture{Inbox: inboxfixture.New(t), t: t} }

// order is a message without an idempotency key.
var order = inboxfixture.Message{ID: "a", Payload: "order"}

// payment is a message with a tenant and an idempotency key.
var payment = inboxfixture.Message{ID: "a", Payload: "payment", Tenant: "acme", IdempotencyKey: "k"}
