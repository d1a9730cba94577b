package broker

import (
	"context"
	"errors"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect/unwrap"
	"github.com/watermill-inbox/watermill-inbox/transport"
)

// This file finds a way to ask a subscriber or publisher whether its broker is available, for the router's health
// checks.

// Pinger reports whether the broker of a subscriber or publisher is available.
type Pinger interface {
	Ping(ctx context.Context) error
}

// SubscriberPinger returns a check of the broker's state, or nil if there is none. config holds the properties that the
// application has configured, and its Ping takes precedence. Otherwise the outermost layer that has a check decides. A
// layer is the subscriber or one of its wrappers, and subscribers lists them outermost first.
func SubscriberPinger(config transport.Properties, topic string, subscribers ...message.Subscriber) Pinger {
	if config.Ping != nil {
		return pingFunc(config.Ping)
	}

	layers, _ := unwrapLayers(subscribers)
	for i, layer := range layers {
		if ping := propertiesOf(layer, topic).Ping; ping != nil {
			return pingFunc(ping)
		}

		// Check only this layer, so that its Ping method takes precedence over the stated properties of the layers
		// inside it.
		if pinger := firstPinger(layers[i : i+1]); pinger != nil {
			return pinger
		}
	}

	return nil
}

type pingFunc func(context.Context) error

func (f pingFunc) Ping(ctx context.Context) error { return f(ctx) }

// PublisherPinger is like [SubscriberPinger] for a publisher, which may be nil.
func PublisherPinger(publisher message.Publisher) Pinger {
	return firstPinger(unwrap.Layers(publisher))
}

// firstPinger returns the check of the outermost layer that has one, or nil.
func firstPinger[T any](layers []T) Pinger {
	for _, layer := range layers {
		switch layer := any(layer).(type) {
		case Pinger:
			return layer
		case connection:
			return connectionPinger{connection: layer}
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
