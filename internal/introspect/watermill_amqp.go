package introspect

import (
	"reflect"
	"time"
)

// This file reads the private configuration of watermill-amqp's publishers and subscribers. The router uses the
// findings to warn of unsafe setups, and to decide how it can return a message to the broker.

// AMQPNack reports whether a watermill-amqp subscriber has NoRequeueOnNack, and if so, whether its
// queue has a dead-letter exchange.
//
// With NoRequeueOnNack and without such an exchange, the broker discards a nacked message.
func AMQPNack(subscriber any) (noRequeue, hasExchange bool, err error) {
	r := newFieldReader(subscriber)
	noRequeue = r.bool("config.Consume.NoRequeueOnNack")
	hasExchange = noRequeue && queueArgument(r, "x-dead-letter-exchange").IsValid()
	return noRequeue, hasExchange, r.err
}

// AMQPQueue describes the queue of a watermill-amqp subscriber. transient is true if the subscriber declares a
// queue that is not durable, so a broker restart loses its messages. competing is true unless the queue has a
// single active consumer, so that several consumers can receive its messages concurrently.
func AMQPQueue(subscriber any) (transient, competing bool, err error) {
	r := newFieldReader(subscriber)

	// An ExistingTopology declares no queue, so the setting Durable does not apply.
	transient = !r.bool("config.Queue.Durable") &&
		!r.typeAt("config.TopologyBuilder").Is(rabbitMQPackage, "ExistingTopology")

	single := queueArgument(r, "x-single-active-consumer")
	competing = single.Kind() != reflect.Bool || !single.Bool()

	return transient, competing, r.err
}

// AMQPQueueID identifies a queue of a watermill-amqp subscriber. URI can contain a password, so it must not be logged.
type AMQPQueueID struct{ URI, Vhost, Name string }

// AMQPQueueOf returns the queue that a watermill-amqp subscriber consumes for topic. It calls the configured function
// that names the queue. Name is empty if the server names the queue, or if a setting is unreadable.
//
// It reads the address of the connection, because NewSubscriberWithConnection ignores that of the subscriber.
func AMQPQueueOf(subscriber any, topic string) AMQPQueueID {
	r := newFieldReader(subscriber)
	queue := AMQPQueueID{
		URI:   r.string("ConnectionWrapper.config.AmqpURI"),
		Vhost: r.string("ConnectionWrapper.config.AmqpConfig.Vhost"),
	}

	// Each major version of watermill-amqp has its own named type for this function.
	generateName := reflect.ValueOf(fieldAs[any](r, "config.Queue.GenerateName"))
	plain := reflect.TypeFor[func(string) string]()
	if r.err != nil || !generateName.IsValid() || !generateName.CanConvert(plain) {
		return queue
	}

	if generate, _ := generateName.Convert(plain).Interface().(func(string) string); generate != nil {
		queue.Name = generate(topic)
	}
	return queue
}

// queueArgument returns an argument of a watermill-amqp subscriber's queue, or the zero Value.
func queueArgument(r *fieldReader, name string) reflect.Value {
	arguments := r.fieldOfKind("config.Queue.Arguments", reflect.Map)
	if !arguments.IsValid() {
		return arguments
	}

	if arguments.Type().Key() != reflect.TypeFor[string]() {
		r.fail("its queue arguments have type " + arguments.Type().String())
		return reflect.Value{}
	}

	return indirect(arguments.MapIndex(reflect.ValueOf(name)))
}

// recoversChannels reports whether amqp091 reopens the channels of a watermill-amqp subscriber after a lost connection.
//
// It reads the settings of the connection, because NewSubscriberWithConnection ignores those of the subscriber.
func recoversChannels(r *fieldReader) bool {
	const recovery = "ConnectionWrapper.config.AmqpConfig.Recovery"
	if !indirect(r.field(recovery)).IsValid() {
		return false
	}

	// amqp091 has filled in its defaults when it connected, and a limit of 0 turns the recovery off.
	return r.int(recovery+".ReconnectionConfig.MaxRetryCount") > 0
}

// AMQPUsesExchange reports whether a publisher or subscriber of watermill-amqp or of package rabbitmq
// declares an exchange.
//
// If only one of a publisher and its subscriber does, the messages may never reach the queue.
func AMQPUsesExchange(v any) (bool, error) {
	r := newFieldReader(v)
	// Watermill's types hold their settings in the field config, and this library's in cfg.
	config := "config"
	if r.rootType.In(rabbitMQPackage) {
		config = "cfg"
	}
	kind := r.string(config + ".Exchange.Type")
	return kind != "", r.err
}

// AMQPConn is the connection of a watermill-amqp subscriber.
type AMQPConn interface {
	IsClosed() bool
	CloseDeadline(time.Time) error
}

// AMQPConnection returns a function that returns the subscriber's current connection, or nil if it has none. The result
// is a function because the subscriber replaces its connection when it reconnects.
//
// With NoRequeueOnNack, a nack cannot return a message to its queue. The router closes the connection instead, which
// makes the broker requeue the unacked messages.
func AMQPConnection(subscriber any) (current func() AMQPConn, err error) {
	method := reflect.ValueOf(subscriber).MethodByName("Connection")
	returnsConn := isGetter(method) &&
		method.Type().Out(0).Kind() == reflect.Pointer &&
		method.Type().Out(0).Implements(reflect.TypeFor[AMQPConn]())
	if !returnsConn {
		return nil, unreadableError(TypeOf(subscriber), "it has no method Connection that returns a closable connection")
	}

	return func() AMQPConn {
		// The subscriber inherits Connection from an embedded pointer. If that pointer is nil, the call panics, and the
		// result is nil.
		defer func() { _ = recover() }()
		conn, _ := nonNil[AMQPConn](method.Call(nil)[0])
		return conn
	}, nil
}
