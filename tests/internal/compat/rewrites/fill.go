package rewrites

import (
	"context"
	"database/sql"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// pausedConsumers lists the consumers that Fill leaves paused.
var pausedConsumers = []string{renaming, keeping, deriving}

// Fill stores the samples in empty tables. Run it with release H of tests/compat/README.md. It leaves a router
// running, so that the dump has the rows of a process that has crashed.
func Fill(t require.TestingT, db *sql.DB, d dialect.Dialect) {
	s := newService(context.Background(), t, db, d)
	s.program.middleware = func(next message.HandlerFunc) message.HandlerFunc { return reject(rewrite(next)) }
	s.fail = failByState

	s.run(s.fillFailed)
	s.fillSuperseded()
	s.fillPaused()
	s.accept(inState(pending)...)
	require.ElementsMatch(t, events(inState(dead)), s.sorted(&s.hooks))

	s.fillCrashed()
}

// failByState fails the first open item of each sample that Fill leaves retrying or dead.
func failByState(event, item string) error {
	for _, s := range inState(retrying, superseded, dead) {
		switch {
		case s.event != event, s.firstPartDone && item == firstItem:
		case s.state == dead:
			return errDeclined
		default:
			return errUnavailable
		}
	}
	return nil
}

// reject fails the rejected samples before their IDs are changed.
func reject(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		if slices.Contains(events(inState(rejected)), string(msg.Payload)) {
			return nil, errUnavailable
		}
		return next(msg)
	}
}

func (s *service) fillFailed() {
	// A process that has seen a changed ID would add a digest to the ID of a rejected sample's row.
	s.send(inState(rejected)...)

	for _, sample := range inState(processed, retrying, superseded, dead) {
		if sample.accepted {
			s.accept(sample)
		} else {
			s.send(sample)
		}
	}

	s.await("state = 'dead'", events(inState(dead))...)
	s.await("state = 'accepted' AND rejections = 1", events(inState(retrying, rejected, superseded))...)
}

func (s *service) fillSuperseded() {
	s.failWith(nil)
	s.run(func() {
		for _, sample := range inState(superseded) {
			sample.id = "second " + sample.deliveredID()
			s.send(sample)
		}
	})
}

func (s *service) fillPaused() {
	s.run(func() {
		// The duplicates show this process that its middleware changes IDs.
		for _, sample := range inState(processed) {
			s.send(sample)
		}

		for _, consumer := range pausedConsumers {
			_, err := s.in.Pause(s.ctx, inbox.Pause{Name: consumer})
			require.NoError(s.t, err)
		}
		time.Sleep(2 * pauses.MaxAge) // the router's copy of the pauses expires
		s.send(inState(probed)...)
	})

	s.run(func() { s.send(inState(unprobed, duplicate)...) })
}

// fillCrashed stops a delivery before its second part, and never continues it.
func (s *service) fillCrashed() {
	betweenParts := make(chan struct{})
	s.program.middleware = func(next message.HandlerFunc) message.HandlerFunc {
		return rewrite(func(part *message.Message) ([]*message.Message, error) {
			if string(part.Payload) == "crashed" && itemsOf(part)[0] == secondItem {
				close(betweenParts)
				select {}
			}
			return next(part)
		})
	}
	s.start(crashing)

	// The first split marks the consumer, so that the next first part commits together with a row for the remainder.
	s.send(sample{consumer: crashing, event: "first split"})
	s.accept(inState(crashed)...)
	<-betweenParts
	s.await("consumer LIKE 'crashing%' AND state = 'accepted' AND metadata LIKE '%from_accepted%'", events(inState(crashed))...)
}

func (s *service) accept(all ...sample) {
	for _, sample := range all {
		e := outboxstore.Envelope{Topic: sample.consumer, Message: sample.message()}
		_, err := s.in.AcceptOwn(s.ctx, inboxstore.Envelope{Consumer: sample.consumer, Envelope: e})
		require.NoError(s.t, err)
	}
}
