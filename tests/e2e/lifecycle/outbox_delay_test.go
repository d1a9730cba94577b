//go:build extended

package lifecycle_test

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/delay"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// delaySources lists the ways to schedule a message, in order of precedence.
var delaySources = []string{"SetDueAt", "delay.Message", "message context"}

// delayWriters lists the ways to write a message. A writer's delay has the lowest precedence. Append and Stage take it from their
// context, and the others from the default of delay.NewPublisher.
var delayWriters = []string{"Append", "Stage", "Publisher", "AddHandler"}

// appendDelayed adds a message with one or more conflicting delays. The delay with the highest precedence sets its due time.
func (m *controlledOutbox) appendDelayed(t *rapid.T, writer string) {
	r := drawOutboxRow(t)
	m.register(r)
	e := r.envelope()

	sources := slices.Concat(delaySources, []string{writer})[pick(t, 0, 1, 2, 3, 3):]
	due := map[string]time.Time{}
	for i, days := range drawDistinct(t, []int{1, 2, 3, 4, -1}, len(sources)) {
		if i == 0 || !oneIn(t, 3) {
			t.Logf("write %s with %s: %s sets a delay of %d days", r.id, writer, sources[i], days)
			due[sources[i]] = time.Now().AddDate(0, 0, days)
		}
	}

	source := decidingDelay(sources, due)
	r.due = due[source]
	if r.scheduled() {
		m.counts[source]++
	}

	require.NoError(t, m.writeDelayed(t.Context(), writer, e, due))
}

// decidingDelay returns the source whose due time applies. That is the first, unless it is a delay in the metadata that
// has passed. A context's delay replaces such a delay, but a publisher's default does not.
func decidingDelay(sources []string, due map[string]time.Time) string {
	first := sources[0]
	if first != "delay.Message" || due[first].After(time.Now()) {
		return first
	}

	for _, source := range []string{"message context", "Append", "Stage"} {
		if _, ok := due[source]; ok {
			return source
		}
	}

	return first
}

// writeDelayed writes e with a due time for each source in due.
func (m *controlledOutbox) writeDelayed(ctx context.Context, writer string, e outboxstore.Envelope, due map[string]time.Time) error {
	withDelay := func(ctx context.Context, source string) context.Context {
		if at, ok := due[source]; ok {
			return delay.WithContext(ctx, delay.Until(at))
		}
		return ctx
	}

	prepare := func(ctx context.Context) *message.Message {
		e.Message.SetContext(withDelay(ctx, "message context"))
		outboxstore.SetDetails(e.Message, e)

		if at, ok := due["SetDueAt"]; ok {
			outboxstore.SetDueAt(e.Message, at)
		}

		if at, ok := due["delay.Message"]; ok {
			delay.Message(e.Message, delay.Until(at))
		}

		return e.Message
	}

	publisher := m.store.Publisher()
	if at, ok := due[writer]; ok {
		var err error
		publisher, err = delay.NewPublisher(publisher, delay.PublisherConfig{
			DefaultDelayGenerator: func(delay.DefaultDelayGeneratorParams) (delay.Delay, error) { return delay.Until(at), nil },
		})
		if err != nil {
			return err
		}
	}

	if writer == "AddHandler" {
		return m.returnFromHandler(e.Topic, publisher, prepare)
	}

	return m.store.UnitOfWork().Do(ctx, func(ctx context.Context) error {
		switch writer {
		case "Append":
			_, err := m.store.Append(withDelay(ctx, writer), outboxstore.FromMessage(e.Topic, prepare(ctx)))
			return err
		case "Stage":
			return m.store.Stage(withDelay(ctx, writer), e.Topic, prepare(ctx))
		}
		return publisher.Publish(e.Topic, prepare(ctx))
	})
}

// returnFromHandler runs a router without a forwarder until its handler has returned one message.
func (m *controlledOutbox) returnFromHandler(topic string, publisher message.Publisher, prepare func(context.Context) *message.Message) error {
	r, err := router.New(router.Config{Outbox: m.store, EnableInbox: router.Off, AcceptWarnings: []string{"outbox_without_publisher", "database_can_lose_messages"}}, nil)
	if err != nil {
		return err
	}

	source := newBroker()
	r.AddHandler("billing", "commands", source, topic, publisher, func(msg *message.Message) ([]*message.Message, error) {
		return []*message.Message{prepare(msg.Context())}, nil
	})

	var sys system
	if err = sys.launch(r); err == nil {
		err = source.deliver(message.NewMessage("command", nil), false)
	}

	return errors.Join(err, sys.stop())
}
