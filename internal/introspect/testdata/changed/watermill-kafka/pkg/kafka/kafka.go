// Package kafka stands in for a release whose fields have changed.
package kafka

import "github.com/ThreeDotsLabs/watermill/message"

type Subscriber struct{ message.Subscriber }

type Publisher struct{ message.Publisher }

// Key is the type of the context keys.
type Key int
