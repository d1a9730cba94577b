package broker_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
)

func TestAMQPQueue(t *testing.T) {
	const address = "amqp://shop:secret@a:5672/,amqp://shop:secret@b:5672/"
	queue := broker.AMQPQueue(address, "", "orders")

	for name, test := range map[string]struct {
		address, vhost string
		isSame         bool
	}{
		"other credentials and order": {address: "amqp://mail:other@b:5672/,amqp://mail:other@a:5672/", isSame: true},
		"defaults":                    {address: "amqp://A amqp://b/%2f", isSame: true},
		"hosts in one URL":            {address: "amqp://a:5672,b:5672/", isSame: true},
		"other vhost":                 {address: "amqp://a/eu,amqp://b/eu"},
		"vhost in the settings":       {address: address, vhost: "eu"},
		"other port":                  {address: "amqps://a/,amqps://b/"},
		"invalid":                     {address: "amqp://%"},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, test.isSame, queue.Is(broker.AMQPQueue(test.address, test.vhost, "orders")))
		})
	}
}
