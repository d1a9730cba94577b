package main

import (
	"errors"

	"github.com/ThreeDotsLabs/watermill/components/cqrs"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/router"
)

// All events have one topic, because a group subscribes to one. Each command has its own.
const eventsTopic = "events"

// Names without the package have no dot, which some brokers do not take in a topic.
var marshaler = cqrs.JSONMarshaler{GenerateName: cqrs.StructName}

type buses struct {
	commands *cqrs.CommandBus
	events   *cqrs.EventBus
}

// newBuses takes the outbox's publisher: what is sent is committed with what was written.
func newBuses(outbox message.Publisher) (b buses, err error) {
	b.commands, err = cqrs.NewCommandBusWithConfig(outbox, cqrs.CommandBusConfig{
		GeneratePublishTopic: func(p cqrs.CommandBusGeneratePublishTopicParams) (string, error) { return p.CommandName, nil },
		Marshaler:            marshaler,
	})
	if err != nil {
		return b, err
	}
	b.events, err = cqrs.NewEventBusWithConfig(outbox, cqrs.EventBusConfig{
		GeneratePublishTopic: func(cqrs.GenerateEventPublishTopicParams) (string, error) { return eventsTopic, nil },
		Marshaler:            marshaler,
	})
	return b, err
}

// newProcessors takes the embedded router. With a real broker each handler and each group needs a queue, or a consumer group, of
// its own: make the subscriber in the constructors, by p.HandlerName and p.EventGroupName.
func newProcessors(r *router.Router, subscriber message.Subscriber) (*cqrs.CommandProcessor, *cqrs.EventProcessor, *cqrs.EventGroupProcessor, error) {
	commands, err1 := cqrs.NewCommandProcessorWithConfig(r.Router, cqrs.CommandProcessorConfig{
		GenerateSubscribeTopic: func(p cqrs.CommandProcessorGenerateSubscribeTopicParams) (string, error) { return p.CommandName, nil },
		SubscriberConstructor: func(cqrs.CommandProcessorSubscriberConstructorParams) (message.Subscriber, error) {
			return subscriber, nil
		},
		Marshaler: marshaler,
	})
	events, err2 := cqrs.NewEventProcessorWithConfig(r.Router, cqrs.EventProcessorConfig{
		GenerateSubscribeTopic: func(cqrs.EventProcessorGenerateSubscribeTopicParams) (string, error) { return eventsTopic, nil },
		SubscriberConstructor: func(cqrs.EventProcessorSubscriberConstructorParams) (message.Subscriber, error) {
			return subscriber, nil
		},
		AckOnUnknownEvent: true, // the topic has others
		Marshaler:         marshaler,
	})
	groups, err3 := cqrs.NewEventGroupProcessorWithConfig(r.Router, cqrs.EventGroupProcessorConfig{
		GenerateSubscribeTopic: func(cqrs.EventGroupProcessorGenerateSubscribeTopicParams) (string, error) { return eventsTopic, nil },
		SubscriberConstructor: func(cqrs.EventGroupProcessorSubscriberConstructorParams) (message.Subscriber, error) {
			return subscriber, nil
		},
		Marshaler: marshaler,
	})
	return commands, events, groups, errors.Join(err1, err2, err3)
}
