//go:build extended

package patterns

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/cqrs"
	"github.com/ThreeDotsLabs/watermill/components/delay"
	"github.com/ThreeDotsLabs/watermill/components/requestreply"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

type (
	book   struct{ Room string }
	booked struct {
		Room string
		Due  time.Time
	}
	paid struct{ Room string }
)

var marshaler = cqrs.JSONMarshaler{GenerateName: cqrs.StructName}

// cqrsPatterns receive commands in the topic "in", and events in the topic "events".
var cqrsPatterns = []pattern{
	{name: "commands and events", plain: "a b c crm-a crm-b crm-c mail-a mail-b mail-c", input: publishCommands, program: func(a *app) {
		events := eventBus(a.publisher)
		a.onBook(cqrs.CommandProcessorConfig{}, func(ctx context.Context, c *book) error {
			return errors.Join(events.Publish(ctx, booked{Room: c.Room}), a.write(ctx, c.Room))
		})
		for _, name := range []string{"crm", "mail"} {
			a.onBooked(name, func(ctx context.Context, e *booked) error { return a.write(ctx, name+"-"+e.Room) })
		}
	}},
	{name: "event group", plain: "booked-a paid-a booked-b paid-b booked-c paid-c", ordered: true, guide: "Describe", input: publishCommands, program: func(a *app) {
		if a.Ours {
			a.publisher = a.outbox.Publisher(outboxstore.PublisherConfig{Describe: func(e *outboxstore.Envelope) { e.OrderingKey = e.Topic }})
		}

		events := eventBus(a.publisher)
		a.onBook(cqrs.CommandProcessorConfig{}, func(ctx context.Context, c *book) error {
			return errors.Join(events.Publish(ctx, booked{Room: c.Room}), events.Publish(ctx, book{}), events.Publish(ctx, paid{c.Room}))
		})

		a.group(
			cqrs.NewGroupEventHandler(func(ctx context.Context, e *booked) error { return a.write(ctx, "booked-"+e.Room) }),
			cqrs.NewGroupEventHandler(func(ctx context.Context, e *paid) error { return a.write(ctx, "paid-"+e.Room) }),
		)
	}},
	{name: "event group with a failing handler", plain: "1a 2a 1b 2b 1c 2c", ordered: true, input: func(j *journal) { publishEach(j, "events", func(room string) any { return paid{room} }) }, program: func(a *app) {
		a.group(
			cqrs.NewGroupEventHandler(func(ctx context.Context, e *paid) error { return a.write(ctx, "1"+e.Room) }),
			cqrs.NewGroupEventHandler(func(ctx context.Context, e *paid) error {
				if a.Kills && a.first("failure") { // Watermill repeats the first handler's write
					return errPlanned
				}
				return a.write(ctx, "2"+e.Room)
			}),
		)
	}},
	{name: "AckCommandHandlingErrors", plain: "a b c", input: publishCommands, program: func(a *app) {
		a.onBook(cqrs.CommandProcessorConfig{AckCommandHandlingErrors: true}, a.bookThenFail)
	}},
	{name: "AckCommandHandlingErrors with a transaction", plain: "b c", guide: "AckCommandHandlingErrors", input: publishCommands, program: func(a *app) {
		a.onBook(cqrs.CommandProcessorConfig{
			AckCommandHandlingErrors: true,
			OnHandle: func(p cqrs.CommandProcessorOnHandleParams) error {
				return a.work.Do(p.Message.Context(), func(ctx context.Context) error { return p.Handler.Handle(ctx, p.Command) })
			},
		}, a.bookThenFail)
	}},
	{name: "delayed event", plain: "a b c", input: publishCommands, program: func(a *app) {
		if !a.Ours { // the outbox replaces a delaying publisher
			a.publisher = must(delay.NewPublisher(a.broker, delay.PublisherConfig{}))
		}

		events := eventBus(a.publisher)
		a.onBook(cqrs.CommandProcessorConfig{}, func(ctx context.Context, c *book) error {
			due := time.Now().Add(1300 * time.Millisecond).Truncate(time.Second) // Watermill's metadata has whole seconds
			return events.Publish(delay.WithContext(ctx, delay.Until(due)), booked{c.Room, due})
		})

		a.onBooked("reminder", func(ctx context.Context, e *booked) error {
			if time.Now().Before(e.Due) {
				a.note("early")
			}
			return a.write(ctx, e.Room)
		})
	}},
	{name: "bus outside handlers", plain: "d", verdict: equal, noKills: true, guide: "AutoCommit", program: func(a *app) {
		a.onBooked("mail", func(ctx context.Context, e *booked) error { return a.write(ctx, e.Room) })
		check(eventBus(a.publisher).Publish(a.ctx, booked{Room: "d"}))
	}},
	{name: "request-reply", plain: "b c out:failed out:ok-b out:ok-c", guide: "AckCommandErrors", input: publishRequests, program: func(a *app) { a.reply(true) }},
	{
		name: "request-reply without AckCommandErrors", plain: "a b c out:failed out:ok-a out:ok-b out:ok-c", input: publishRequests,
		verdict: reported, event: "error:message_dead_attempts_exhausted", ours: "b c dead:a out:ok-b out:ok-c",
		program: func(a *app) { a.reply(false) },
	},
}

func publishCommands(j *journal) { publishEach(j, "in", func(room string) any { return book{room} }) }

func publishEach(publisher message.Publisher, topic string, value func(room string) any) {
	for _, room := range []string{"a", "b", "c"} {
		msg := must(marshaler.Marshal(value(room)))
		msg.UUID = "id-" + room
		check(publisher.Publish(topic, msg))
	}
}

func (a *app) bookThenFail(ctx context.Context, c *book) error {
	if err := a.write(ctx, c.Room); err != nil || c.Room != "a" {
		return err
	}
	return errPlanned
}

func eventBus(publisher message.Publisher) *cqrs.EventBus {
	return must(cqrs.NewEventBusWithConfig(publisher, cqrs.EventBusConfig{
		Marshaler:            marshaler,
		GeneratePublishTopic: func(cqrs.GenerateEventPublishTopicParams) (string, error) { return "events", nil },
	}))
}

func (a *app) commands(cfg cqrs.CommandProcessorConfig, handler cqrs.CommandHandler) {
	cfg.Marshaler = marshaler
	cfg.GenerateSubscribeTopic = func(cqrs.CommandProcessorGenerateSubscribeTopicParams) (string, error) { return "in", nil }
	cfg.SubscriberConstructor = func(p cqrs.CommandProcessorSubscriberConstructorParams) (message.Subscriber, error) {
		return a.subscriber(p.HandlerName), nil
	}
	check(must(cqrs.NewCommandProcessorWithConfig(a.embedded, cfg)).AddHandlers(handler))
}

func (a *app) onBook(cfg cqrs.CommandProcessorConfig, fn func(context.Context, *book) error) {
	a.commands(cfg, cqrs.NewCommandHandler("book", fn))
}

func (a *app) onBooked(name string, fn func(context.Context, *booked) error) {
	check(must(cqrs.NewEventProcessorWithConfig(a.embedded, cqrs.EventProcessorConfig{
		Marshaler:              marshaler,
		GenerateSubscribeTopic: func(cqrs.EventProcessorGenerateSubscribeTopicParams) (string, error) { return "events", nil },
		SubscriberConstructor: func(cqrs.EventProcessorSubscriberConstructorParams) (message.Subscriber, error) {
			return a.subscriber(name), nil
		},
	})).AddHandlers(cqrs.NewEventHandler(name, fn)))
}

func (a *app) group(handlers ...cqrs.GroupEventHandler) {
	check(must(cqrs.NewEventGroupProcessorWithConfig(a.embedded, cqrs.EventGroupProcessorConfig{
		Marshaler: marshaler, AckOnUnknownEvent: true,
		GenerateSubscribeTopic: func(cqrs.EventGroupProcessorGenerateSubscribeTopicParams) (string, error) { return "events", nil },
		SubscriberConstructor: func(cqrs.EventGroupProcessorSubscriberConstructorParams) (message.Subscriber, error) {
			return a.subscriber("group"), nil
		},
	})).AddHandlersGroup("group", handlers...))
}

func publishRequests(j *journal) {
	publishEach(must(message.MessageTransformPublisherDecorator(func(msg *message.Message) {
		msg.Metadata.Set(requestreply.OperationIDMetadataKey, msg.UUID)
	})(j)), "in", func(room string) any { return book{room} })
}

// reply adds a command handler that replies in the topic "out". The command "a" fails 40 times.
func (a *app) reply(ackErrors bool) {
	backend := must(requestreply.NewPubSubBackend(requestreply.PubSubBackendConfig{
		Publisher: a.publisher, AckCommandErrors: ackErrors,
		SubscriberConstructor: func(requestreply.PubSubBackendSubscribeParams) (message.Subscriber, error) {
			return a.subscriber("sender"), nil
		},
		GeneratePublishTopic:   func(requestreply.PubSubBackendPublishParams) (string, error) { return "out", nil },
		GenerateSubscribeTopic: func(requestreply.PubSubBackendSubscribeParams) (string, error) { return "out", nil },
		ModifyNotificationMessage: func(msg *message.Message, p requestreply.PubSubBackendOnCommandProcessedParams) error {
			msg.Payload = bytes.Trim(msg.Payload, `"`)
			if p.HandleErr != nil {
				msg.UUID = "failed"
				msg.Payload = []byte("failed")
			}
			return nil
		},
	}, requestreply.BackendPubsubJSONMarshaler[string]{}))

	a.commands(cqrs.CommandProcessorConfig{}, requestreply.NewCommandHandlerWithResult("book", backend, func(ctx context.Context, c *book) (string, error) {
		if c.Room == "a" && a.broker.mark("failure") <= 40 {
			return "", errPlanned
		}
		return "ok-" + c.Room, a.write(ctx, c.Room)
	}))
}
