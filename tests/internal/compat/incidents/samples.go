// Package incidents stores the rows that schema 8 and row format 4 introduced, and verifies them with a
// later release: expired-lease counts, publish errors, process reports, and the marks of erased messages
// that were never stored. Package identities covers the "reused-" IDs of row format 4.
//
// The dumps in tests/compat/testdata contain these samples: regenerate the dumps after changing a sample.
package incidents

import (
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

const (
	serviceName = "shop"
	topic       = "orders"
	// leaseLimit is the number of expired leases that makes a message dead.
	leaseLimit = 5
)

// A sample is a stored message whose leases have expired. It has its own consumer, so that a crash affects no other sample.
type sample struct {
	name   string // the message's ID and its consumer
	leases int
	retry  bool // it is in the retry queue
}

var (
	belowLimit = []sample{{"one-crash", 1, false}, lastChance, lastRetry}
	lastChance = sample{"last-chance", leaseLimit - 1, false}
	lastRetry  = sample{"last-retry", leaseLimit - 1, true}

	// These samples become dead at their next delivery.
	atLimit = []sample{{"at-limit", leaseLimit, false}, {"retry-at-limit", leaseLimit, true}, {"hook-crashed", leaseLimit + 1, false}}

	dead        = []sample{compensated, hookSkipped}
	compensated = sample{"compensated", leaseLimit, false} // an earlier release has committed its dead hook
	hookSkipped = sample{"hook-skipped", leaseLimit + 2, false}
)

// unpublished is the ID of an outbox message whose broker is unavailable.
const unpublished = "unpublished"

// The consumer projection has processed these messages without storing them.
const projection = "projection"

var (
	erasedByID     = inbox.Key{Consumer: projection, MessageID: "erased by ID"}
	erasedByTenant = inbox.Key{Consumer: projection, MessageID: "erased by tenant", Tenant: "globex", IdempotencyKey: "order 1"}
	notErased      = inbox.Key{Consumer: projection, MessageID: "not erased", Tenant: "acme", IdempotencyKey: "order 1"}
)

func newMessage(id string) *message.Message {
	msg := message.NewMessage(id, []byte(id+"\x00\xff"))
	msg.Metadata.Set("customer", "Łukasz 😀")
	return msg
}

func describe(id string, payload []byte, metadata map[string]string) string {
	return fmt.Sprintf("%s: %q, customer %s", id, payload, metadata["customer"])
}

// contents describes the samples as they must reach a handler or a dead hook.
func contents(all ...sample) (described []string) {
	for _, s := range all {
		msg := newMessage(s.name)
		described = append(described, describe(msg.UUID, msg.Payload, msg.Metadata))
	}
	return described
}
