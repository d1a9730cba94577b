// Package sqs imitates a release under the module's former name, in which the input hook is not a function.
package sqs

import "github.com/ThreeDotsLabs/watermill/message"

type Publisher struct {
	config struct {
		Marshaler                any
		GenerateSendMessageInput struct{}
	}
}

func (*Publisher) Publish(string, ...*message.Message) error { return nil }
func (*Publisher) Close() error                              { return nil }
