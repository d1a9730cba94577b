package main

import (
	"fmt"
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/watermill-inbox/watermill-inbox/router"
)

// ordersPerParcel is the number of consecutive orders of a producer's key that share an ordering
// key in the consumer tracking. A run therefore has hundreds of keys, and a backlog has several
// messages of each key in the prefetch window.
const ordersPerParcel = 10

// parcelOf returns the ordering key of the consumer tracking. It reads only the order's ID, which
// the producers of earlier releases also send.
func parcelOf(msg *message.Message) string {
	key, rest, _ := strings.Cut(orderOf(msg).ID, "#")
	var n int
	_, _ = fmt.Sscanf(rest, "%d", &n) // the checks report an order that no producer committed
	return fmt.Sprintf("%s/%d", key, n/ordersPerParcel)
}

// singleActive reports whether a consumer's queue delivers to one process at a time.
func singleActive(consumer string) bool { return consumer == tracking || consumer == intake }

// trackingArguments returns the arguments of a queue with a single active consumer.
func trackingArguments(quorum bool) amqp091.Table {
	arguments := amqp091.Table{"x-single-active-consumer": true}
	if quorum {
		arguments["x-queue-type"] = "quorum"
	}
	return arguments
}

// trackingConfig sends every handler failure to the retry queue, so that later messages of the key
// must wait behind it.
func (s *stack) trackingConfig(batch int) router.SubscriberConfig {
	cfg := router.SubscriberConfig{Batch: batch, Retry: persistentRetry}
	if s.inboxOff {
		cfg.EnableInbox = router.On // ordering keys need it
	}
	if !s.noOrderingKey {
		cfg.OrderingKey = parcelOf
	}
	return cfg
}
