// Package routertest runs handlers in tests, on the real router and the real SQL stores, without a
// broker and without waiting:
//
//	h := routertest.New(t)
//	h.Router.AddHandler("billing", "placed", h.Subscriber, "charged", nil, charge)
//
//	err := h.Deliver("placed", msg)  // returns the handler's error
//	events := h.Published("charged")
//	err = h.Advance(3 * time.Hour)   // runs retries and scheduled messages
//	dead := h.Dead()
//
// [New] returns the [Harness] that has these methods.
// [Harness.Rehearse] also checks that the handlers survive a crash just before their commit.
//
// The default database needs a driver named "sqlite", which the test must import:
//
//	import _ "modernc.org/sqlite"
//
// A service that already uses github.com/glebarez/go-sqlite can import that driver instead. Tests
// on the default database can use t.Parallel.
package routertest

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// For contributors: this file has the harness's methods, and setup.go creates it. Continue with schedule.go,
// which decides what runs next, and step.go, which runs one delivery. clock.go and tables.go simulate the
// passing of time, and broker.go and queues.go replace the broker and the poll loops.
// rehearse.go introduces the files of Rehearse.

// Harness is a router with an in-process broker and a manual clock. Create it with [New].
//
// Handlers run only during a call of a Harness method, one delivery at a time. Each method starts
// any new handlers, and returns when nothing is left to do at the current time: committed outbox
// messages are published, and published and accepted messages are delivered. A scheduled timeout
// therefore never overtakes a result by itself. Code that waits for a handler, such as a
// request-reply call, blocks the test.
//
// A method fails the test if the router cannot start, if a delivery takes longer than
// [router.Config.CloseTimeout], or if the handlers keep producing messages: a chain of 1,000
// without a delay, or 10,000 deliveries in one call. A timeout prints the handlers' stacks. After
// t.Fatal in a handler, the message is not redelivered immediately.
//
// Call the methods from the test's goroutine, and do not change the fields.
type Harness struct {
	// Router is the router under test. Add handlers and middlewares to it, but do not call Run,
	// RunHandlers or Close. Give cqrs processors Router.Router. The router starts at the first call
	// of a Harness method, so call Advance(0) before checking Ready.
	Router *router.Router
	// Subscriber delivers each message of a topic to every handler of that topic. The router treats
	// it as an unordered broker. It can be wrapped with [router.Configure].
	Subscriber message.Subscriber
	// Publisher publishes directly to the broker, without the outbox. Its messages are delivered
	// during the current or the next call of a Harness method.
	Publisher message.Publisher

	// DB is the temporary SQLite database. It is nil if the configuration supplies a database.
	// A handler that writes on DB blocks, because its own transaction holds the only write lock.
	DB *sql.DB
	// Work is the router's unit of work.
	Work *uow.UnitOfWork
	// Inbox is the router's inbox store.
	Inbox *inboxstore.Store
	// Outbox is the router's outbox store.
	Outbox *outboxstore.Store

	t             testing.TB
	ctx           context.Context // canceled at cleanup, to interrupt handlers
	timeout       time.Duration   // limits each step; it is the router's CloseTimeout
	log           *testLog
	rehearser     rehearser
	broker        *broker
	queues        *queues
	clock         *clock
	deadBeforeNew map[int64]bool // the row numbers of the messages that were dead before New

	inboxPublishers []inboxPublisher // those of the configuration

	callMu      sync.Mutex        // held during a method call; guards the fields below
	runReturned chan struct{}     // nil before the router starts; closed when Run has returned
	runErr      error             // the result of Run; set before runReturned is closed
	timedOut    bool              // a step or the startup has timed out, so stopRouter must not wait
	backlog     []*pendingMessage // unacked broker messages, in the order of publication
	heldSteps   []*step           // deliveries that wait unacked for the end of a backoff
	outcomes    callOutcomes      // the outcomes of the current method call
}

// Deliver sends messages to every handler of topic, in order, and runs the handlers of all messages
// that follow from them. A batch handler receives the messages together. To test a duplicate, pass
// the same message again. Handlers receive copies, without the message's context.
//
// Deliver returns the joined errors of all messages whose last delivery in this call failed, on any
// topic. Use [errors.Is] or [errors.As] to inspect them. A duplicate is not an error. Neither is a
// message that waits for an earlier message to preserve the order.
//
// Immediate retries run without delay. Delayed retries wait for [Harness.Advance]. A nacked message
// is redelivered immediately, up to 25 deliveries in total, and then waits for Advance too.
//
// If no handler of topic uses [Harness.Subscriber], Deliver stores the messages with the
// configuration's publisher from [inboxstore.NewPublisher]. It fails the test if topic has no handler.
//
// Handlers of one topic run in the order of their names. A batch handler gets batches of up to
// MaxMessages, without the Wait; retries and accepted messages form batches of one. With
// SubscriberConfig.Batch or [router.Parallel], messages still arrive one at a time.
//
// With Ordered on or Retry.Aside off, a failed message blocks later messages until Advance reaches
// its retry. The messages of a paused consumer wait for the first call after Resume.
func (h *Harness) Deliver(topic string, messages ...*message.Message) error {
	h.t.Helper()
	if len(messages) == 0 || slices.Contains(messages, nil) {
		h.t.Fatal("routertest: Deliver needs at least one message, and none may be nil; pass message.NewMessage(id, payload)")
	}

	return h.runCall(func() error {
		subscribers := h.broker.subscriptionsTo(topic)
		toInbox := h.inboxPublisherOf(topic)
		if len(subscribers) == 0 && toInbox == nil {
			return fmt.Errorf("no handler subscribes to topic %q; add a handler to Router with Harness.Subscriber, or use one of the topics %q",
				topic, h.broker.topics())
		}

		// Messages that the test has committed before this call go first.
		if err := h.runUntilIdle(); err != nil {
			return err
		}

		for _, msg := range messages {
			if len(subscribers) > 0 {
				h.enqueue(topic, clone(msg))
			} else {
				h.deliverThroughInbox(toInbox, topic, msg)
			}
		}

		return h.runUntilIdle()
	})
}

// Advance moves the clock forward by d without waiting. It runs the retries and scheduled messages
// that become due, in the order of their due times, including those that are scheduled during the
// call. The backoff schedule has no jitter. Advance returns errors like [Harness.Deliver].
// Advance(0) runs only the messages that are already due. The rates of package throttle refill on this clock.
// It also ends timed pauses, which real time shortens too.
//
// Advance also sends every tick of [router.Config.Recurring] that it passes. For those schedules,
// the clock starts at the time of [New]. The ticks' message IDs differ between harnesses, which
// lets tests reuse a database.
//
// Advance does not change [time.Now] or the database's clock. A due time counts as a delay from the
// moment at which it was set: a message that is due at time.Now().Add(time.Hour) needs another hour
// of Advance, regardless of earlier calls. If the test itself commits the message, the real time
// until its next call of the harness shortens that delay.
//
// The outbox applies the delays of Watermill's delay package, and a handler receives the message
// with a due time in the past. Publisher and Deliver do not delay messages.
func (h *Harness) Advance(d time.Duration) error {
	h.t.Helper()
	if d < 0 {
		h.t.Fatalf("routertest: Advance got %s, but the clock cannot go back; pass a duration of at least 0", d)
	}
	return h.runCall(func() error { return h.advance(d) })
}

// Published returns copies of all messages that have been published to topic, in order. They come
// from the outbox, from Publisher, or from the dead-letter topic of the router. Messages that were
// passed to [Harness.Deliver] are not included, and a scheduled message is included only when it is
// due.
func (h *Harness) Published(topic string) []*message.Message {
	h.t.Helper()

	// Run what is due first. runCall returns only the handlers' errors, which the router has logged.
	_ = h.runCall(h.runUntilIdle)
	return h.broker.published(topic)
}

// Dead returns the messages that have become dead in the inbox since [New] and are still dead. Each
// row has the payload and the last error. To replay a message, pass its Seq to
// [inboxstore.Store.ReplayDead].
func (h *Harness) Dead() (dead []inboxstore.DeadRow) {
	h.t.Helper()

	// runCall returns only the handlers' errors, which the router has logged. An error from the function fails the
	// test.
	_ = h.runCall(func() error {
		if err := h.runUntilIdle(); err != nil {
			return err
		}

		seqs, err := h.listNewDead()
		if err != nil {
			return err
		}

		for _, seq := range seqs {
			row, err := h.Inbox.ReadDead(h.ctx, seq) // ListDead omits the payloads
			if err != nil {
				return err
			}
			dead = append(dead, row)
		}

		return nil
	})

	return dead
}

// listNewDead returns the row numbers of the dead messages that are not in h.deadBeforeNew.
func (h *Harness) listNewDead() (seqs []int64, err error) {
	filter := inboxstore.DeadFilter{Limit: inboxstore.MaxPage}
	for {
		page, err := h.Inbox.ListDead(h.ctx, filter)
		if err != nil {
			return seqs, err
		}
		if len(page) == 0 {
			return seqs, nil
		}

		for _, row := range page {
			filter.After = row.Seq
			if !h.deadBeforeNew[row.Seq] {
				seqs = append(seqs, row.Seq)
			}
		}
	}
}

// runCall is the frame of every Harness method. It resets h.outcomes, starts the router and any new handlers, and runs
// fn.
//
// An error from the start or from fn is a problem of the test itself, so runCall fails the test. The errors of the
// handlers are collected in h.outcomes instead, and runCall returns them, because a test may expect them.
func (h *Harness) runCall(fn func() error) error {
	h.t.Helper()
	if !h.callMu.TryLock() {
		h.t.Fatal("routertest: another Harness method is running; call the methods only from the test's goroutine, and not from a handler")
	}
	defer h.callMu.Unlock()

	h.outcomes = callOutcomes{}

	if err := h.startRouter(); err != nil {
		h.t.Fatalf("routertest: %v", err)
	}

	if err := h.prepareRehearsals(); err != nil {
		h.t.Fatalf("routertest: %v", err)
	}

	if err := fn(); err != nil {
		h.t.Fatalf("routertest: %v", err)
	}

	return h.outcomes.err()
}
