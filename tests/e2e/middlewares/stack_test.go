//go:build extended

package middlewares_test

import (
	"context"
	"errors"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/sony/gobreaker"

	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// middlewareNames omits Deduplicator and the unfiltered PoisonQueue, which the manual rules out. The provider's
// failures replace RandomFail and RandomPanic, which ignore the seed.
var middlewareNames = []string{
	"Recoverer", "CorrelationID", "Retry", "Timeout", "Throttle", "CircuitBreaker", "IgnoreErrors", "PoisonQueue",
	"Duplicator", "InstantAck", "DelayOnError", "tenant", "audit", "filter", "claim check",
}

const breakerTimeout = 5 * time.Second

// newMiddleware returns a middleware with the state that it has in a new process.
func (a *application) newMiddleware(name string) message.HandlerMiddleware {
	switch name {
	case "Recoverer":
		return wm.Recoverer
	case "CorrelationID":
		return wm.CorrelationID
	case "Retry":
		retry := wm.Retry{MaxRetries: 1, InitialInterval: 50 * time.Millisecond, MaxInterval: time.Second, Multiplier: 2}
		return retry.Middleware
	case "Timeout":
		return wm.Timeout(timeout)
	case "Throttle":
		return wm.NewThrottle(20, time.Second).Middleware
	case "CircuitBreaker":
		trip := func(c gobreaker.Counts) bool { return c.ConsecutiveFailures >= 3 }
		return wm.NewCircuitBreaker(gobreaker.Settings{Timeout: breakerTimeout, ReadyToTrip: trip}).Middleware
	case "IgnoreErrors":
		return wm.NewIgnoreErrors([]error{errDeclined}).Middleware
	case "PoisonQueue":
		poison, err := wm.PoisonQueueWithFilter(discard{}, "poison", middleware.ShouldDeadLetter)
		if err != nil {
			panic(err)
		}
		return poison
	case "Duplicator":
		return wm.Duplicator
	case "InstantAck":
		return wm.InstantAck
	case "DelayOnError":
		return (&wm.DelayOnError{InitialInterval: time.Second, MaxInterval: time.Minute, Multiplier: 2}).Middleware
	case "tenant":
		return withTenant
	case "audit":
		return a.audit
	case "filter":
		return dropExpired
	case "claim check":
		return a.claimCheck
	}

	panic("unknown middleware " + name)
}

type discard struct{}

func (discard) Publish(string, ...*message.Message) error { return nil }
func (discard) Close() error                              { return nil }

func withTenant(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		msg.SetContext(context.WithValue(msg.Context(), tenantKey{}, msg.Metadata["tenant"]))
		return next(msg)
	}
}

// audit records each success, and fails if it cannot.
func (a *application) audit(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		produced, err := next(msg)
		switch {
		case err != nil:
			return nil, err
		case a.hasQuirk(msg, "unauditable"):
			a.record(unaudited, msg.Metadata, "")
			return nil, errAudit
		}

		a.record(audited, msg.Metadata, "")
		return produced, nil
	}
}

func dropExpired(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		sentAt, err := time.Parse(time.RFC3339Nano, msg.Metadata["sent_at"])
		if err != nil || (msg.Metadata["quirk"] == "expiring" && time.Since(sentAt) > lifetime) {
			return nil, err
		}
		return next(msg)
	}
}

// claimCheck loads the payload, and deletes its blob after a success.
func (a *application) claimCheck(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		blob, ok := a.blobs.Load(msg.UUID)
		if !ok {
			a.record(blobMissing, msg.Metadata, "")
			return nil, errors.New("no such blob")
		}

		msg.Payload = blob.(message.Payload)
		produced, err := next(msg)
		if err == nil {
			a.blobs.Delete(msg.UUID)
		}

		return produced, err
	}
}
