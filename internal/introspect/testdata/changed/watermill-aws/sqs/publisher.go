// Package sqs imitates a release of watermill-aws that has renamed the publisher's config field.
package sqs

import "github.com/ThreeDotsLabs/watermill/message"

type Publisher struct{ settings struct{ Marshaler any } }

func (*Publisher) Publish(string, ...*message.Message) error { return nil }
func (*Publisher) Close() error                              { return nil }
