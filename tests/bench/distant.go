package main

import (
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

const brokerLatency = 10 * time.Millisecond

// distantCases compare the forwarder's default concurrency with 8 workers, when the broker is far away.
func distantCases() []benchmark {
	return []benchmark{{
		name: "N6 distant broker",
		lines: []line{
			{"N6", "publisher that takes 10 ms per call, default forwarder / Workers 8", "msg/s", "plain", "plain, 8", atLeast(4)},
			{"N6", "RabbitMQ with a 10 ms delay, default forwarder / Workers 8", "msg/s", "rabbitmq", "rabbitmq, 8", atLeast(4)},
		},
		open: distantSides,
	}}
}

// distant is a publisher that takes this long per call.
type distant time.Duration

func (d distant) Publish(string, ...*message.Message) error {
	time.Sleep(time.Duration(d))
	return nil
}

func (distant) Close() error { return nil }

func distantSides(t *T) []side {
	o := newOutbox(t)
	q := newQueue(t)
	confirmed, err := newConfirmedPublisher(newDelayProxy(t, t.rabbitmq, brokerLatency).url)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, confirmed.Close()) })

	plain := func(name string, workers, n int) side {
		return func(t *T) figures {
			o.fill(t, "topic", n, 0)
			publisher := &counter{Publisher: distant(brokerLatency)}
			took := o.forward(t, publisher, outboxstore.ForwarderConfig{Workers: workers}, publisher.reaches(n))
			require.Equal(t, n, publisher.count(), "messages published")
			o.requireForwarded(t, n)
			return figures{name: rate(n, took)}
		}
	}

	broker := func(name string, workers, n int) side {
		return func(t *T) figures {
			q.empty(t)
			o.fill(t, q.name, n, 0)
			publisher := eachCounter{&counter{Publisher: confirmed}, confirmed}
			took := o.forward(t, publisher, outboxstore.ForwarderConfig{Workers: workers}, publisher.reaches(n))
			require.Equal(t, n, q.depth(t), "messages published")
			o.requireForwarded(t, n)
			return figures{name: rate(n, took)}
		}
	}

	return []side{
		plain("plain", 0, t.size(4000)), plain("plain, 8", 8, t.size(600)),
		broker("rabbitmq", 0, t.size(4000)), broker("rabbitmq, 8", 8, t.size(4000)),
	}
}
