package transport

import (
	"context"
	"errors"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/unwrap"
)

// Pinger reports whether the broker of a subscriber or publisher is available.
type Pinger interface {
	Ping(ctx context.Context) error
}

// SubscriberPinger returns the outermost layer of a subscriber that can report its broker's state,
// or nil if there is none. subscribers is as for [Inspect].
func SubscriberPinger(subscribers ...message.Subscriber) Pinger {
	layers, _ := foreignLayers(subscribers)
	return firstPinger(layers)
}

// PublisherPinger is like [SubscriberPinger] for a publisher, which may be nil.
func PublisherPinger(publisher message.Publisher) Pinger {
	return firstPinger(unwrap.Layers(publisher))
}

func firstPinger[T any](layers []T) Pinger {
	for _, layer := range layers {
		switch layer := any(layer).(type) {
		case Pinger:
			return layer
		case connection:
			return connectionPinger{layer}
		}
	}
	return nil
}

// connection matches the subscribers and publishers of watermill-amqp, which reconnect in the
// background.
type connection interface{ IsConnected() bool }

type connectionPinger struct{ connection }

func (p connectionPinger) Ping(context.Context) error {
	if !p.IsConnected() {
		return errors.New("not connected")
	}
	return nil
}
