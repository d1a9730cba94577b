package introspect

import (
	"reflect"
	"time"
)

// AMQPNack reports whether a watermill-amqp subscriber has NoRequeueOnNack, and if so, whether its
// queue has a dead-letter exchange.
func AMQPNack(subscriber any) (noRequeue, hasExchange bool, err error) {
	r := readFields(subscriber)
	noRequeue = r.bool("config.Consume.NoRequeueOnNack")
	hasExchange = noRequeue && queueArgument(r, "x-dead-letter-exchange").IsValid()
	return noRequeue, hasExchange, r.err
}

// AMQPQueue reports whether a watermill-amqp subscriber declares a queue that is not durable, and whether
// that queue delivers to several consumers at a time.
func AMQPQueue(subscriber any) (transient, competing bool, err error) {
	r := readFields(subscriber)

	// An ExistingTopology declares no queue, so the setting Durable does not apply.
	transient = !r.bool("config.Queue.Durable") &&
		!r.typeAt("config.TopologyBuilder").Is(rabbitMQPackage, "ExistingTopology")

	single := queueArgument(r, "x-single-active-consumer")
	competing = single.Kind() != reflect.Bool || !single.Bool()

	return transient, competing, r.err
}

// queueArgument returns an argument of a watermill-amqp subscriber's queue, or the zero Value.
func queueArgument(r *fieldReader, name string) reflect.Value {
	arguments := r.kind("config.Queue.Arguments", reflect.Map)
	if !arguments.IsValid() {
		return arguments
	}

	if arguments.Type().Key() != reflect.TypeFor[string]() {
		r.fail("its queue arguments have type " + arguments.Type().String())
		return reflect.Value{}
	}

	return indirect(arguments.MapIndex(reflect.ValueOf(name)))
}

// AMQPUsesExchange reports whether a publisher or subscriber of watermill-amqp or of package rabbitmq
// declares an exchange.
func AMQPUsesExchange(v any) (bool, error) {
	r := readFields(v)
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

// AMQPConnection returns a function that returns the subscriber's current connection, or nil.
func AMQPConnection(subscriber any) (current func() AMQPConn, err error) {
	method := reflect.ValueOf(subscriber).MethodByName("Connection")
	returnsConn := isGetter(method) &&
		method.Type().Out(0).Kind() == reflect.Pointer &&
		method.Type().Out(0).Implements(reflect.TypeFor[AMQPConn]())
	if !returnsConn {
		return nil, unreadable(TypeOf(subscriber), "it has no method Connection that returns a closable connection")
	}

	return func() AMQPConn {
		defer func() { _ = recover() }() // the method can be promoted from a nil pointer
		conn, _ := nonNil[AMQPConn](method.Call(nil)[0])
		return conn
	}, nil
}
