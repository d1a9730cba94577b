//go:build extended

package lifecycle_test

import (
	"slices"

	"pgregory.net/rapid"
)

const (
	serviceName = "shop"
	outputTopic = "audit"
)

// config describes the application under test.
type config struct {
	Chain           bool   // middleware.Chain on a plain Watermill router
	Mode            string // transactional, shared, batch or leased
	Topics          []string
	OneConsumer     bool // each topic has its own router, and the handlers share a consumer name
	InboxSubscriber bool // handlers use inboxstore.NewSubscriber instead of a broker
	OtherName       bool // such a handler is not named after its consumer
	Embedded        bool // handlers are added to the embedded router, without Configure if they have no settings
	Unordered       bool // SubscriberConfig.Ordered selects the inbox for retries, instead of Retry.Aside
	Ordered         bool // the broker delivers in order, so a failed message blocks its topic in the inbox
	Stated          bool // SubscriberConfig.Transport declares either of those orderings
	Rescues         bool // the broker asks the router to store some messages instead of handling them
	Limited         bool // the broker declares an in-flight limit of one message, which the stored messages share
	WrappedStore    bool // a wrapper hides the optional methods of the inbox store
	Service         bool
	MessageID       bool // the id is in the metadata
	IdempotencyKeys bool // the key is in the payload
	OrderingKeys    bool
	Decorator       bool // a subscriber decorator decodes the payload
	Tenants         bool // the tenant is in the metadata, and a middleware puts it into the context for the handler
	Rejects         bool // a middleware can reject messages
	DeadLetterTopic bool
	DeadHook        bool
	Output          bool // handlers return their message, which goes through the outbox
	Receipts        bool // handlers also send a message that identifies their run; see shared_output_test.go
	Serializable    bool // handler transactions run at that isolation level
	Tries           int
	MaxAttempts     int
}

func drawConfig(t *rapid.T) config {
	c := config{
		Chain:           oneIn(t, 4),
		Mode:            "transactional",
		Topics:          []string{"orders"},
		MessageID:       oneIn(t, 3),
		IdempotencyKeys: oneIn(t, 2),
		OrderingKeys:    oneIn(t, 2),
		Decorator:       oneIn(t, 3),
		Tenants:         oneIn(t, 3),
		Rejects:         oneIn(t, 2),
		DeadLetterTopic: oneIn(t, 6),
		DeadHook:        oneIn(t, 2),
		Output:          oneIn(t, 3),
		WrappedStore:    oneIn(t, 3),
		Tries:           pick(t, 1, 1, 1, 2),
		MaxAttempts:     pick(t, 2, 3),
	}

	if oneIn(t, 3) {
		c.Topics = append(c.Topics, "refunds")
		c.OneConsumer = oneIn(t, 2)
	}

	if !c.Chain {
		c.Mode = pick(t, "transactional", "shared", "batch", "leased")
		c.Embedded = oneIn(t, 3)
		c.Unordered = oneIn(t, 3)
		c.Service = oneIn(t, 4)
		c.InboxSubscriber = oneIn(t, 6)
		c.OtherName = c.InboxSubscriber && oneIn(t, 2)
		c.Ordered = !c.Unordered && !c.InboxSubscriber && oneIn(t, 2)
		c.Rescues = oneIn(t, 2)
		c.Serializable = c.Mode != "leased" && oneIn(t, 4)
		c.Stated = (c.Ordered || c.Unordered) && oneIn(t, 2)
	}

	return c
}

// bareName is the name of a topic's consumer without the service.
func (c config) bareName(topic string) string {
	if c.OneConsumer || topic == c.Topics[0] {
		return "billing"
	}
	return "ledger"
}

func (c config) consumer(topic string) string {
	if c.Service && !c.InboxSubscriber {
		return serviceName + "/" + c.bareName(topic)
	}
	return c.bareName(topic)
}

func (c config) consumers() (names []string) {
	for _, topic := range c.Topics {
		names = append(names, c.consumer(topic))
	}
	return slices.Compact(names)
}

// storesPaused reports whether a paused consumer's broker messages must be stored and acknowledged. Otherwise they may be held.
func (c config) storesPaused() bool { return c.Unordered || c.Ordered || c.Chain }

// index draws a nearly uniform number below n. Rapid's integer generators favor small values, which would skew the weights.
func index(t *rapid.T, n int) int {
	const bits = 8
	value := 0
	for range bits {
		value *= 2
		if rapid.Bool().Draw(t, "bit") {
			value++
		}
	}

	return value * n >> bits
}

func pick[T any](t *rapid.T, values ...T) T { return values[index(t, len(values))] }

// drawDistinct draws n different values.
func drawDistinct[T any](t *rapid.T, values []T, n int) (drawn []T) {
	for values = slices.Clone(values); len(drawn) < n; {
		i := index(t, len(values))
		drawn = append(drawn, values[i])
		values = slices.Delete(values, i, i+1)
	}
	return drawn
}

// oneIn is true with probability 1/n, and shrinks to false.
func oneIn(t *rapid.T, n int) bool { return index(t, n) == n-1 }
