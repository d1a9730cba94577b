// Package payments stores the rows that migrations 12 and 13 introduced, and verifies them with a later release:
// digests, registered consumers, and the successes of leased handlers. Its messages are typed jobs and their
// counterparts from a broker.
//
// The dumps in tests/compat/testdata contain these samples: regenerate the dumps after changing a sample.
package payments

import (
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"
)

// The consumers. Both have a leased handler and a dead hook.
const (
	jobConsumer    = "charge"
	brokerConsumer = "capture"
)

// A sample's ID is the state in which [Fill] leaves it.
const (
	waiting     = "waiting"
	scheduled   = "scheduled"
	canceled    = "canceled"
	processed   = "processed"
	retrying    = "retrying"    // its handler has failed
	succeeded   = "succeeded"   // it is retrying, because its completion has failed
	dead        = "dead"        // an operator has given up on it, which runs no hook
	compensated = "compensated" // it is dead, and its hook has committed
)

type sample struct{ consumer, id string }

// samples returns the samples with the given IDs. Only a job can be waiting, scheduled or canceled.
func samples(ids ...string) (all []sample) {
	for _, id := range ids {
		all = append(all, sample{consumer: jobConsumer, id: id})
		if !slices.Contains([]string{waiting, scheduled, canceled}, id) {
			all = append(all, sample{consumer: brokerConsumer, id: id})
		}
	}
	return all
}

// charge is the payload of a sample.
type charge struct {
	Order string `json:"order"`
	Cents int    `json:"cents"`
}

func (s sample) payload() charge { return charge{Order: s.consumer + " " + s.id, Cents: 1999} }

// otherPayload conflicts with the sample's payload.
func (s sample) otherPayload() charge { return charge{Order: s.payload().Order, Cents: 2999} }

const customer = "Łukasz 😀"

func metadata() message.Metadata { return message.Metadata{"customer": customer} }

// A call is what a handler or a dead hook has received.
type call struct {
	sample   sample
	payload  charge
	customer string
}

// calls returns the calls that deliver the samples with the given IDs unchanged.
func calls(ids ...string) (all []call) {
	for _, s := range samples(ids...) {
		all = append(all, call{sample: s, payload: s.payload(), customer: customer})
	}
	return all
}
