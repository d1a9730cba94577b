package main

import (
	"errors"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
)

// broker delivers every message twice with the same ID, as a real broker does when an ack is lost.
type broker struct {
	*gochannel.GoChannel
	handled chan string // receives the message ID after both deliveries are acked
}

func newBroker() broker {
	return broker{
		GoChannel: gochannel.NewGoChannel(gochannel.Config{BlockPublishUntilSubscriberAck: true}, nil),
		handled:   make(chan string, 10),
	}
}

func (b broker) Publish(topic string, messages ...*message.Message) error {
	for _, msg := range messages {
		firstErr := b.GoChannel.Publish(topic, msg)
		duplicateErr := b.GoChannel.Publish(topic, msg)
		if err := errors.Join(firstErr, duplicateErr); err != nil {
			return err
		}

		b.handled <- msg.UUID
	}
	return nil
}
