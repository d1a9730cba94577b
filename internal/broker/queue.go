package broker

import (
	"cmp"
	"context"
	"net"
	"net/url"
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/broker/amqpurl"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/registry"
)

// This file identifies the queue that a subscription consumes, so that the router can check that it has one consumer.
// It reads only the subscriber's settings, and never asks the broker. The zero Queue is unknown.

// ReportQueue tells the router which queue the subscription consumes. If that queue belongs to another consumer, the
// router logs a warning, so check the result of [PolicyIn] before consuming.
func ReportQueue(ctx context.Context, queue registry.Queue) {
	if h := handshakeIn(ctx); h != nil && h.OnQueue != nil {
		h.OnQueue(queue)
	}
}

// AMQPQueue returns the named queue at address, which can list several nodes. A vhost that is not empty replaces that of
// the address. Credentials make no difference.
func AMQPQueue(address, vhost, name string) registry.Queue {
	if address == "" || name == "" {
		return registry.Queue{}
	}

	var nodes []string
	for _, listed := range amqpurl.Split(address) {
		for _, single := range amqpurl.ExpandHosts(listed) {
			u, err := url.Parse(single)
			if err != nil {
				return registry.Queue{}
			}
			nodes = append(nodes, amqpNode(u, vhost))
		}
	}

	return registry.Queue{Name: name, Broker: registry.BrokerAt(nodes...)}
}

// amqpNode returns the host, port and vhost of u, with the defaults of amqp091.
func amqpNode(u *url.URL, vhost string) string {
	defaultPort := "5672"
	if u.Scheme == "amqps" {
		defaultPort = "5671"
	}

	host := net.JoinHostPort(cmp.Or(strings.ToLower(u.Hostname()), "localhost"), cmp.Or(u.Port(), defaultPort))
	return host + "/" + cmp.Or(vhost, strings.TrimPrefix(u.Path, "/"), "/")
}

// GroupQueue returns a consumer group as a queue.
func GroupQueue(group introspect.Group) registry.Queue {
	queue := registry.Queue{Name: group.Name, Topic: group.Topic, Client: group.Client}
	if len(group.Addresses) > 0 {
		queue.Broker = registry.BrokerAt(group.Addresses...)
	}
	return queue
}

// watermillQueue returns the queue that one of Watermill's subscribers consumes for topic.
func watermillQueue(subscriber message.Subscriber, topic string) registry.Queue {
	switch introspect.TransportName(subscriber) {
	case amqpName:
		id := introspect.AMQPQueueOf(subscriber, topic)
		return AMQPQueue(id.URI, id.Vhost, id.Name)
	case kafkaName:
		return GroupQueue(introspect.KafkaGroup(subscriber, topic))
	case redisName:
		return GroupQueue(introspect.RedisGroup(subscriber, topic))
	case sqlName:
		return GroupQueue(introspect.SQLGroup(subscriber, topic))
	}
	return registry.Queue{}
}
