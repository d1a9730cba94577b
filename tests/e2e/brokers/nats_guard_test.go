//go:build release

package brokers

import (
	"context"
	"sync"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	traits "github.com/watermill-inbox/watermill-inbox/internal/broker"
)

// natsGuard prevents a panic in watermill-nats, which closes the channel of a subscription without
// waiting for the deliveries that are about to send on it:
// https://github.com/ThreeDotsLabs/watermill-nats/blob/v2.1.3/pkg/nats/subscriber.go#L331
//
// The guard ends the subscriptions only when no delivery is sending. It neither acks nor nacks, and the
// router looks through it. All of its subscriptions end together.
type natsGuard struct {
	traits.Wrapper
	ending       context.Context
	end          context.CancelFunc
	shut, reopen func() // shut waits for the deliveries that are sending, and blocks later ones
}

func newGuardedNATSSubscriber(s subscription, logger watermill.LoggerAdapter) (message.Subscriber, error) {
	return guardNATS(logger, func(logger watermill.LoggerAdapter) (message.Subscriber, error) {
		return newNATSSubscriber(s.address, s.group, s.ackTimeout, logger)
	})
}

// guardNATS guards a subscriber of package nats or jetstream. create must use the logger that it receives.
func guardNATS(logger watermill.LoggerAdapter, create func(watermill.LoggerAdapter) (message.Subscriber, error)) (message.Subscriber, error) {
	sending := new(sync.RWMutex)
	subscriber, err := create(sendObserver{logger, sending})
	if err != nil {
		return nil, err
	}
	g := &natsGuard{Subscriber: subscriber, shut: sync.OnceFunc(sending.Lock), reopen: sync.OnceFunc(sending.Unlock)}
	g.ending, g.end = context.WithCancel(context.Background())
	return g, nil
}

func (g *natsGuard) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	delayed, cancel := context.WithCancel(context.WithoutCancel(ctx))
	context.AfterFunc(ctx, func() {
		g.end()
		g.shut()
		cancel()
	})

	in, err := g.Subscriber.Subscribe(delayed, topic)
	if err != nil {
		return nil, err
	}

	out := make(chan *message.Message)
	go func() {
		defer close(out)

		for msg := range in {
			if g.ending.Err() != nil {
				continue // watermill-nats discards these messages too
			}

			select {
			case out <- msg:
			case <-g.ending.Done():
			}
		}
	}()

	return out, nil
}

func (g *natsGuard) Close() error {
	g.end()
	g.shut()
	defer g.reopen() // the deliveries of a closed subscriber return without sending
	return g.Subscriber.Close()
}

// sendObserver holds a read lock between the log lines that surround a send in watermill-nats.
type sendObserver struct {
	watermill.LoggerAdapter
	sending *sync.RWMutex
}

func (o sendObserver) Info(line string, fields watermill.LogFields) {
	o.LoggerAdapter.Info(line, fields)
	if line == "got msg" { // package jetstream logs this line instead of "Unmarshaled message"
		o.sending.RLock()
	}
}

func (o sendObserver) Trace(line string, fields watermill.LogFields) {
	o.LoggerAdapter.Trace(line, fields)
	switch line {
	case "Unmarshaled message":
		o.sending.RLock()
	case "Message sent to consumer":
		o.sending.RUnlock()
	}
}
