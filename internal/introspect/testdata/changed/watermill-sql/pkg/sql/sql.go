// Package sql stands in for a release whose fields and context key have changed.
package sql

import "github.com/ThreeDotsLabs/watermill/message"

type Subscriber struct{ message.Subscriber }

// Key is the type of the context keys.
type Key int
