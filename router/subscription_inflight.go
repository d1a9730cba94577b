package router

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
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

// trackInFlight adds a message to s.inFlight. Nothing tells the subscription when a message is settled, so this
// function drops the settled messages whenever the list has doubled, which keeps the amortized cost constant.
//
// It also starts s.sweepTimer, the timer for sweepSettled, unless that is running.
func (s *subscription) trackInFlight(sent sentMessage) {
	const minCompaction = 16 // keeps a short list from being scanned for almost every message
	if len(s.inFlight) >= 2*s.inFlightAfterCompaction+minCompaction {
		s.dropSettled()
	}

	s.inFlight = append(s.inFlight, sent)

	if s.sweepTimer == nil {
		s.sweepTimer = time.After(sweepInterval)
	}
}

// sweepInterval is the interval at which [subscription.pump] calls sweepSettled while messages are in flight.
const sweepInterval = time.Second

// sweepSettled drops the settled messages, so that an idle subscription holds no payloads.
//
// It restarts its own timer while any message is still in flight.
func (s *subscription) sweepSettled() {
	// s.previousMessage also holds a payload. Its reader, detectConcurrency, treats nil like a settled message.
	if s.previousMessage != nil && isSettled(s.previousMessage) {
		s.previousMessage = nil
	}

	s.sweepTimer = nil
	s.dropSettled()
	if s.inFlightAfterCompaction > 0 {
		s.sweepTimer = time.After(sweepInterval)
	}
}

// dropSettled removes the acked and nacked messages from s.inFlight, and sets s.inFlightAfterCompaction to the number
// of those that remain.
func (s *subscription) dropSettled() {
	s.inFlight = slices.DeleteFunc(s.inFlight, func(p sentMessage) bool { return isSettled(p.Message) })
	s.inFlightAfterCompaction = len(s.inFlight)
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
	if s.inFlightAfterCompaction == 0 {
		return
	}

	const maxLoggedIDs = 5
	var ids []string
	for _, m := range s.inFlight[:min(s.inFlightAfterCompaction, maxLoggedIDs)] {
		ids = append(ids, m.id)
	}

	logHandlerInterrupted.Log(s.router.logger,
		fmt.Errorf("%d messages were unfinished after %s", s.inFlightAfterCompaction, s.router.cfg.CloseTimeout),
		s.logFields().Add(watermill.LogFields{"messages": s.inFlightAfterCompaction, "message_uuid": strings.Join(ids, ", ")}))
}

func isSettled(m *message.Message) bool { return isClosed(m.Acked()) || isClosed(m.Nacked()) }
