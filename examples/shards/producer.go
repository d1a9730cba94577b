package main

import (
	"context"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

// produce publishes orders for the tenants until ctx is canceled, and returns their number. It
// publishes every order twice. A producer knows the tenants, but not their shards.
func produce(ctx context.Context, brokerURL string, tenants []string) (orders int, err error) {
	config := amqp.NewDurableQueueConfig(brokerURL) // the topic becomes the routing key
	config.Exchange.GenerateName = func(string) string { return ordersExchange }
	config.TopologyBuilder = rabbitmq.ExistingTopology{}

	publisher, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: config}, nil)
	if err != nil {
		return 0, err
	}
	defer publisher.Close()

	tick := time.Tick(20 * time.Millisecond)
	for ctx.Err() == nil {
		tenant := tenants[orders%len(tenants)]
		id := fmt.Sprintf("%s-%d", tenant, orders) // unique across shards
		msg := message.NewMessage(id, []byte(id))
		msg.Metadata.Set("tenant", tenant)

		if err := publisher.Publish(tenant, msg, msg.Copy()); err != nil {
			return orders, err
		}

		orders++
		<-tick
	}

	return orders, nil
}
