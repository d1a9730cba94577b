// Package redisstream stands in for a release whose fields have changed.
package redisstream

import "github.com/ThreeDotsLabs/watermill/message"

type Subscriber struct{ message.Subscriber }
