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
	failing   = 0.05
	panicking = 0.02
)

var errMishap = errors.New("injected failure: the handler returns an error after writing")

// mishaps injects random errors and panics into handlers. It does so at the worst moment: after the
// handler has written its rows and before the transaction commits.
type mishaps struct {
	dice *dice
	// slowAcks delays each ack by up to 10 ms, as a slow network would. This makes it more likely
	// that a process is killed after the commit but before the ack.
	slowAcks bool
}

func (m mishaps) handler(consumer string, next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		produced, err := next(msg)
		if err != nil {
			return produced, err
		}

		if err := m.strike(consumer, msg); err != nil {
			return produced, err
		}

		if m.slowAcks {
			delayAck := func() { time.Sleep(rand.N(10 * time.Millisecond)) }
			return produced, uow.AfterCommit(msg.Context(), delayAck)
		}

		return produced, nil
	}
}

// consumerHandler is like handler, but wraps a handler that returns no messages.
func (m mishaps) consumerHandler(consumer string, next message.NoPublishHandlerFunc) message.NoPublishHandlerFunc {
	wrapped := m.handler(consumer, func(msg *message.Message) ([]*message.Message, error) {
		return nil, next(msg)
	})

	return func(msg *message.Message) error {
		_, err := wrapped(msg)
		return err
	}
}

func (m mishaps) strike(consumer string, msg *message.Message) error {
	roll := m.dice.roll("mishap "+consumer, msg.Payload)
	switch {
	case roll < panicking:
		panic("injected failure: the handler panics after writing")
	case roll < panicking+failing:
		return errMishap
	}
	return nil
}
