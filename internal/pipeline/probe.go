package pipeline

import (
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// offerProbe tells the stage Attempts that this pipeline keeps a [delivery.Probe] from the handler.
func offerProbe(attempts message.HandlerMiddleware) message.HandlerMiddleware {
	if attempts == nil {
		return nil
	}
	return func(next message.HandlerFunc) message.HandlerFunc {
		next = attempts(next)
		return func(msg *message.Message) ([]*message.Message, error) {
			if d := delivery.In(msg.Context()); d != nil {
				d.ProbeOffered.Store(true)
			}
			return next(msg)
		}
	}
}

// probeStage returns m, or nil if the pipeline has no stage that probes.
func (s Stages) probeStage(m message.HandlerMiddleware) message.HandlerMiddleware {
	if s.Attempts == nil {
		return nil
	}
	return m
}

// containProbe runs directly outside the application's middlewares. It hides the failure of a probe
// from the outer stages, which would retry or dead-letter the message.
func containProbe(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		probe := delivery.ProbeIn(msg.Context())
		if probe == nil {
			return next(msg)
		}
		defer func() { _ = recover() }() // the delivery from the inbox reports the panic
		_, err := next(msg)
		probe.Passed = err == nil
		return nil, nil
	}
}

// endProbe runs directly inside the application's middlewares.
func endProbe(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		if probe := delivery.ProbeIn(msg.Context()); probe != nil {
			probe.Identify(msg)
			return nil, probe.Err
		}
		produced, err := next(msg)
		if err != nil {
			delivery.In(msg.Context()).SetInnerErr(err)
		}
		return produced, err
	}
}
