//go:build extended

package paths_test

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/components/cqrs"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/router"
)

// In these scenarios, the handler belongs to a cqrs processor with AckOnUnknownEvent.
var cqrsScenarios = []scenario{
	{
		name:          "B7 cqrs ignores a message that has never failed",
		needs:         neverFailed,
		usesProcessor: true,
		waiting:       renameEvent,
		want:          outcome{},
	},
	{
		name:          "B7 resend of a message that cqrs has ignored",
		needs:         neverFailed,
		usesProcessor: true,
		waiting:       renameEvent,
		then: func(c *cell) {
			restoreEventName(c)
			c.send(c.a)
			c.resend()
		},
		want: once(outcome{runs: "a"}),
	},
	{
		name:          "B7 B14 cqrs ignores a retry and its replay",
		usesProcessor: true,
		handler:       []action{fail},
		then: func(c *cell) {
			renameEvent(c)
			c.retry()
			c.see("retry: %s", c.states())

			c.replay()
			c.see("replay: %s", c.states())
			seeOutcome(c)

			restoreEventName(c)
			c.replay()
		},
		want: once(outcome{
			runs: "a a",
			seen: observations("retry: a dead", "replay: a dead", "compensated false, succeeded false"),
		}),
	},
	{
		name:          "B7 cqrs ignores the broker's copy of a dead message",
		needs:         noIntake,
		usesProcessor: true,
		handler:       []action{decline},
		then: func(c *cell) {
			renameEvent(c)
			c.broker.publish(c.a)
			c.settle()
		},
		want: refunded(outcome{runs: "a"}),
	},
}

func renameEvent(c *cell)      { c.eventRenamed.Store(true) }
func restoreEventName(c *cell) { c.eventRenamed.Store(false) }

// amount is the event in a payment's payload.
type amount int

// paymentMarshaler gives every payment the handler's name, except for "a" while its event is renamed.
type paymentMarshaler struct {
	cqrs.JSONMarshaler
	*application
}

func (m paymentMarshaler) NameFromMessage(msg *message.Message) string {
	if idOf(msg) == "a" && m.eventRenamed.Load() {
		return "FormerName"
	}
	return m.Name(new(amount))
}

// addProcessor adds the application's handler through a cqrs processor.
func (c *cell) addProcessor(r *router.Router, p *replica, subscriber message.Subscriber) *message.Handler {
	events, err := cqrs.NewEventProcessorWithConfig(r.Router, cqrs.EventProcessorConfig{
		GenerateSubscribeTopic: func(cqrs.EventProcessorGenerateSubscribeTopicParams) (string, error) { return topic, nil },
		SubscriberConstructor: func(cqrs.EventProcessorSubscriberConstructorParams) (message.Subscriber, error) {
			return subscriber, nil
		},
		OnHandle: func(params cqrs.EventProcessorOnHandleParams) error {
			output, err := c.handle(params.Message)
			if err != nil {
				return err
			}
			return p.outbox.Publisher().Publish(returned, output...) // a cqrs handler cannot return messages
		},
		AckOnUnknownEvent: true,
		Marshaler:         paymentMarshaler{application: c.application},
	})
	require.NoError(c.t, err)

	replacedByOnHandle := func(context.Context, *amount) error { return nil }
	handler, err := events.AddHandler(cqrs.NewEventHandler(consumer, replacedByOnHandle))
	require.NoError(c.t, err)

	return handler
}
