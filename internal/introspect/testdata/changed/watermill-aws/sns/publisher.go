// Package sns imitates a release of watermill-aws that has renamed the default marshaler.
package sns

import "github.com/ThreeDotsLabs/watermill/message"

type Publisher struct {
	config struct{ Marshaler TextMarshaler }
}

type TextMarshaler struct{}

func (*Publisher) Publish(string, ...*message.Message) error { return nil }
func (*Publisher) Close() error                              { return nil }
