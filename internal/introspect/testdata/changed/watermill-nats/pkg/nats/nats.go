// Package nats stands in for a release whose fields have changed.
package nats

import "github.com/ThreeDotsLabs/watermill/message"

type Subscriber struct{ message.Subscriber }

type Publisher struct{ message.Publisher }
