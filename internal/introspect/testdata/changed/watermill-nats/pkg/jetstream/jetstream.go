// Package jetstream stands in for a release whose fields have changed.
package jetstream

import "github.com/ThreeDotsLabs/watermill/message"

type Subscriber struct {
	message.Subscriber
	ackWait int64 // seconds
}

type Publisher struct{ message.Publisher }
