//go:build extended

package middlewares_test

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"pgregory.net/rapid"
)

// sequence is a configuration and the steps to execute with it.
type sequence struct {
	config
	steps []step
}

type config struct {
	Stack    []string // the middlewares, outermost first
	Key      string   // the source of the idempotency key: none, headers, context or payload
	Ordering string   // none, topic or key
	Chain    bool     // middleware.Chain on a plain Watermill router, instead of router.Router
	Strict   bool
	OnDead   bool
	Tries    int
}

func (c config) has(middleware string) bool { return slices.Contains(c.Stack, middleware) }

// keyNeedsMiddleware reports whether the idempotency key depends on the result of a middleware.
func (c config) keyNeedsMiddleware() bool { return c.Key == "context" || c.Key == "payload" }

type operation string

const (
	send         operation = "send"
	resend       operation = "resend"
	resendNewID  operation = "resend with a new ID"
	pause        operation = "pause"
	resume       operation = "resume"
	providerDown operation = "provider down"
	providerUp   operation = "provider up"
	storeDown    operation = "store down"
	storeUp      operation = "store up"
	wait         operation = "wait"
	restart      operation = "restart"
)

type step struct {
	op       operation
	order    int           // for a resend, modulo the number of orders
	quirk    string        // of the sent message: declined, unauditable, expiring, or none
	failure  string        // how the handler fails while the provider is down: error, panic or hang
	duration time.Duration // until the next step
}

func (s step) String() string {
	detail := s.quirk + s.failure
	if s.op == resend || s.op == resendNewID {
		detail = fmt.Sprint(s.order)
	}
	return strings.TrimSpace(fmt.Sprintf("%s %s", s.op, detail)) + ", " + s.duration.String()
}

// GoString is the format of rapid's log.
func (s sequence) GoString() string { return fmt.Sprintf("%+v %q", s.config, s.steps) }

var sequenceGenerator = rapid.Custom(func(t *rapid.T) sequence {
	c := config{
		Key:      pick(t, "none", "headers", "context", "payload"),
		Ordering: pick(t, "none", "key", "topic"),
		Chain:    pick(t, false, false, true),
		OnDead:   pick(t, false, true, true),
		Tries:    pick(t, 1, 2),
	}

	c.Strict = !c.Chain && pick(t, false, true)
	for _, name := range rapid.Permutation(middlewareNames).Draw(t, "stack") {
		if (name == "tenant" && c.Key == "context") || (name == "claim check" && c.Key == "payload") || pick(t, false, true) {
			c.Stack = append(c.Stack, name)
		}
	}

	ops := slices.Concat([]operation{send, pause, send, providerDown}, drawResends(t, c),
		[]operation{wait, resume, send, restart, providerUp, storeDown, storeUp})
	steps := rapid.Custom(func(t *rapid.T) step { return drawStep(t, ops) })

	// Rapid prefers short slices, so a sequence has two.
	prefix := rapid.SliceOfN(steps, 0, 8).Draw(t, "steps")
	return sequence{config: c, steps: append(prefix, rapid.SliceOfN(steps, 1, 16).Draw(t, "steps")...)}
})

// drawResends returns the kinds of resend that the guarantees cover.
func drawResends(t *rapid.T, c config) []operation {
	switch {
	case c.Key == "none": // one event with two IDs is processed twice
		return []operation{resend}
	case !c.keyNeedsMiddleware() || !c.OnDead:
		return []operation{resend, resendNewID}
	// If the key depends on a middleware, a rejected duplicate with a new ID can run the dead hook; see docs/README.md#exact-behavior.
	// The breaker rejects any message. The claim check rejects the resend of a duplicate, whose blob it has deleted,
	// and the second run of Duplicator.
	case c.has("CircuitBreaker"), c.has("claim check") && c.has("Duplicator"):
		return []operation{resend}
	case c.has("claim check"):
		return []operation{pick(t, resend, resendNewID)}
	}

	return []operation{resend, resendNewID}
}

func drawStep(t *rapid.T, ops []operation) step {
	s := step{op: pick(t, ops...), duration: pick(t, time.Second, 0, 5*time.Millisecond)}
	switch s.op {
	case send:
		s.quirk = pick(t, "", "declined", "unauditable", "expiring")
	case resend, resendNewID:
		s.order = pick(t, 0, 1, 2, 3)
	case providerDown:
		s.failure = pick(t, "error", "panic", "hang")
	case pause:
		s.duration = pick(t, pauseLimit+time.Second, pauseLimit+time.Second, 0)
	case wait:
		s.duration = pick(t, retryDelay*3/2, 4*retryDelay)
	}

	return s
}

func pick[T any](t *rapid.T, values ...T) T { return rapid.SampledFrom(values).Draw(t, "value") }
