// Package nats is an application's package that only shares its name with Watermill's.
package nats

import "github.com/ThreeDotsLabs/watermill/message"

type Subscriber struct{ message.Subscriber }
