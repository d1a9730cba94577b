// Package throttled stores the rows of the first release with throttling, and verifies them with a later
// release: used rates, the tenants' turn, messages in every state before and after an intake, and a
// paused message whose expired lease has left no error.
//
// The dumps in tests/compat/testdata contain these samples: regenerate the dumps after changing a sample.
package throttled

import (
	"fmt"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/router/throttle"
)

// The throttled consumers. Each has an intake, and a topic with the consumer's name.
const (
	charge = "charge" // has a rate per tenant
	refund = "refund" // has a total rate; its intake sets the tenant
	export = "export" // has one slot
)

var consumers = []string{charge, refund, export}

func intakeOf(consumer string) string { return consumer + "_intake" }

// The tenants, in the order of their turns.
const acme, globex, lodz = "acme", "globex", "Łódź 😀"

// rate refills too slowly to allow another start during a test.
var rate = throttle.Rule{Starts: 1, Per: 24 * time.Hour, Burst: 3}

var (
	oneSlot = throttle.Config{Consumer: export, Total: throttle.Rule{Running: 1}}

	withRates = []throttle.Config{
		{Consumer: charge, PerTenant: func(string) throttle.Rule { return rate }},
		{Consumer: refund, Total: rate},
	}
	withoutRates = []throttle.Config{{Consumer: charge}, {Consumer: refund}, oneSlot}
)

// A sample is a message that a broker has delivered to the intake of its consumer.
type sample struct{ id, consumer, tenant, orderingKey string }

var (
	// These three samples exhaust their tenant's rate.
	processed = sample{"processed", charge, acme, ""}
	retrying  = sample{"retrying", charge, acme, "account 1"} // has one attempt left
	dead      = sample{"dead", charge, acme, ""}              // its dead hook has committed

	blocked   = sample{"blocked", charge, acme, "account 1"}
	scheduled = sample{"scheduled", charge, acme, ""}
	canceled  = sample{"canceled", charge, acme, ""}

	// These samples are processed. They leave one start in globex's rate, and one in the total rate of refund.
	earlier = []sample{
		{"globex 1", charge, globex, ""}, {"globex 2", charge, globex, ""},
		{"refund 1", refund, acme, ""}, {"refund 2", refund, globex, ""},
	}

	// These samples are pending.
	acmeBacklog   = []sample{{"acme 1", charge, acme, ""}, {"acme 2", charge, acme, ""}}
	globexBacklog = []sample{{"globex 3", charge, globex, "account 2"}, {"globex 4", charge, globex, "account 2"}, {"globex 5", charge, globex, "account 2"}}
	refundBacklog = []sample{{"refund 3", refund, acme, ""}, {"refund 4", refund, lodz, ""}, {"refund 5", refund, globex, ""}}
	withoutSlot   = sample{"without a slot", export, "", ""}

	crashed = sample{"crashed", export, acme, ""} // its abandoned lease holds the slot

	// These samples have not passed their intake.
	intakeRetrying = sample{"retrying in the intake", charge, lodz, ""}
	intakeDead     = sample{"dead in the intake", charge, lodz, ""}
	intakePaused   = sample{"paused in the intake", export, lodz, ""} // has an expired lease, but no error
)

var (
	pending    = slices.Concat(acmeBacklog, globexBacklog, refundBacklog, []sample{blocked, scheduled, withoutSlot})
	unfinished = slices.Concat(pending, []sample{retrying, dead, crashed, intakeRetrying, intakeDead, intakePaused})
	finished   = slices.Concat(earlier, []sample{processed, canceled})
)

func (s sample) message() *message.Message {
	msg := message.NewMessage(s.id, []byte(s.id+"\x00\xff"))
	msg.Metadata = message.Metadata{"tenant": s.tenant, "key": "key of " + s.id, "account": s.orderingKey}
	return msg
}

func describe(consumer, id string, payload []byte, metadata map[string]string) string {
	return fmt.Sprintf("%s/%s: %q, tenant %s, %s, %s", consumer, id, payload, metadata["tenant"], metadata["key"], metadata["account"])
}

// contents describes the samples as they must reach a handler or a dead hook.
func contents(all ...sample) (described []string) {
	for _, s := range all {
		msg := s.message()
		described = append(described, describe(s.consumer, msg.UUID, msg.Payload, msg.Metadata))
	}
	return described
}
