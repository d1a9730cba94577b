package main

import (
	"errors"
	"math/rand/v2"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The probabilities that a handler call returns an error or panics.
const (
	errorRate = 0.05
	panicRate = 0.02
)

var errInjected = errors.New("injected failure: the handler returns an error after writing")

// failureInjector injects random errors and panics into handlers. It does so at the worst moment: after the
// handler has written its rows and before the transaction commits.
type failureInjector struct {
	dice *dice
	// slowAcks delays each ack by up to 10 ms, as a slow network would. This makes it more likely
	// that a process is killed after the commit but before the ack.
	slowAcks bool
}

// handler wraps next, so that some of its successful calls fail or panic instead.
func (f failureInjector) handler(consumer string, next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		produced, err := next(msg)
		if err != nil {
			return produced, err
		}

		if err := f.maybeFail(consumer, msg); err != nil {
			return produced, err
		}

		if f.slowAcks {
			delayAck := func() { time.Sleep(rand.N(10 * time.Millisecond)) }
			return produced, uow.AfterCommit(msg.Context(), delayAck)
		}

		return produced, nil
	}
}

// consumerHandler is like handler, but wraps a handler that returns no messages.
func (f failureInjector) consumerHandler(consumer string, next message.NoPublishHandlerFunc) message.NoPublishHandlerFunc {
	wrapped := f.handler(consumer, func(msg *message.Message) ([]*message.Message, error) {
		return nil, next(msg)
	})

	return func(msg *message.Message) error {
		_, err := wrapped(msg)
		return err
	}
}

func (f failureInjector) maybeFail(consumer string, msg *message.Message) error {
	roll := f.dice.roll("mishap "+consumer, msg.Payload)
	switch {
	case roll < panicRate:
		panic("injected failure: the handler panics after writing")
	case roll < panicRate+errorRate:
		return errInjected
	}
	return nil
}
