package router

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
)

// This file tracks the messages that the handler has received, so that a shutdown can wait for them. A
// message is settled once it is acked or nacked. Only the goroutine of [subscription.run] uses the list, s.inFlight,
// so it needs no lock.

// sentMessage is a message that was sent to the handler, with its original ID.
type sentMessage struct {
	*message.Message
	id         string // for the log
	fromBroker bool   // false for a stored message
}

// newSentMessage copies the ID and origin of msg, which a shutdown reads while the handler may still run. It must
// be called before the handler receives msg, because the handler can change the message concurrently.
func newSentMessage(msg *message.Message) sentMessage {
	return sentMessage{
		Message:    msg,
		id:         inbox.Clean(msg.UUID, inbox.MaxID),
		fromBroker: !delivery.RouteIn(msg.Context()).FromInbox,
	}
}

// track adds a message to s.inFlight. Nothing tells the subscription when a message is settled, so track drops the
// settled messages whenever the list has doubled, which keeps the amortized cost constant.
//
// It also starts s.sweep, the timer for releaseSettled, unless that is running.
func (s *subscription) track(sent sentMessage) {
	const minCompaction = 16 // keeps a short list from being scanned for almost every message
	if len(s.inFlight) >= 2*s.unsettled+minCompaction {
		s.dropSettled()
	}

	s.inFlight = append(s.inFlight, sent)

	if s.sweep == nil {
		s.sweep = time.After(sweepEvery)
	}
}

// sweepEvery is the interval at which pump calls releaseSettled while messages are in flight.
const sweepEvery = time.Second

// releaseSettled drops the settled messages, so that an idle subscription holds no payloads.
//
// It restarts its own timer while any message is still in flight.
func (s *subscription) releaseSettled() {
	// detectConcurrency treats nil like a settled message, so its reference can be dropped too.
	if s.previous != nil && isSettled(s.previous) {
		s.previous = nil
	}

	s.sweep = nil
	s.dropSettled()
	if s.unsettled > 0 {
		s.sweep = time.After(sweepEvery)
	}
}

// dropSettled removes the acked and nacked messages from s.inFlight, and sets s.unsettled to the number of those that
// remain.
func (s *subscription) dropSettled() {
	s.inFlight = slices.DeleteFunc(s.inFlight, func(p sentMessage) bool { return isSettled(p.Message) })
	s.unsettled = len(s.inFlight)
}

// awaitSettled waits for the in-flight messages until the timeout, and reports whether all of them were acked or
// nacked. After the timeout, it logs the others. It does not interrupt their handlers.
func (s *subscription) awaitSettled(timeout <-chan time.Time) bool {
	for _, m := range s.inFlight {
		select {
		case <-m.Acked():
		case <-m.Nacked():
		case <-timeout:
			s.logInterrupted()
			return false
		}
	}

	return true
}

// logInterrupted logs the messages whose handlers have outlasted the close timeout.
func (s *subscription) logInterrupted() {
	s.dropSettled()
	if s.unsettled == 0 {
		return
	}

	const maxLoggedIDs = 5
	var ids []string
	for _, m := range s.inFlight[:min(s.unsettled, maxLoggedIDs)] {
		ids = append(ids, m.id)
	}

	logHandlerInterrupted.Log(s.router.logger,
		fmt.Errorf("%d messages were unfinished after %s", s.unsettled, s.router.cfg.CloseTimeout),
		s.fields().Add(watermill.LogFields{"messages": s.unsettled, "message_uuid": strings.Join(ids, ", ")}))
}

// isSettled reports whether m was acked or nacked.
func isSettled(m *message.Message) bool { return isClosed(m.Acked()) || isClosed(m.Nacked()) }
