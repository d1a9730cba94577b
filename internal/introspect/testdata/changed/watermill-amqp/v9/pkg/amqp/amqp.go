// Package amqp stands in for a release whose fields and methods have changed.
package amqp

import "github.com/ThreeDotsLabs/watermill/message"

type Subscriber struct{ message.Subscriber }

func (*Subscriber) Connection(index int) error { return nil }

type Publisher struct{ message.Publisher }
