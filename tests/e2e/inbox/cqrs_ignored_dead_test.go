//go:build extended

package inbox_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func failPermanently(context.Context) error { return middleware.Permanent(fixture.ErrPlanned) }

// awaitDeadAsIgnored waits until each message is dead because cqrs has ignored it.
func (s *commandService) awaitDeadAsIgnored(ids ...string) {
	s.t.Helper()

	for _, id := range ids {
		testutil.EventuallyEqual(s.t, "the death of the ignored "+id, true, func() bool {
			found, err := s.inbox.Find(s.t.Context(), inbox.Lookup{Consumer: "billing", MessageID: id})
			require.NoError(s.t, err)
			return len(found) == 1 && found[0].StateName() == "dead" && strings.Contains(found[0].LastError, "cqrs ignored")
		})
	}
}

func TestB7_IgnoredMessageThatHasBeenDeadIsDead(t *testing.T) {
	t.Parallel()

	replayEach := func(s *commandService, store *inboxstore.Store) {
		rows, err := store.ListDead(s.t.Context(), inboxstore.DeadFilter{})
		require.NoError(s.t, err)

		for _, row := range rows {
			_, err := store.ReplayDead(s.t.Context(), row.Seq)
			require.NoError(s.t, err)
		}
	}
	replayAll := func(s *commandService, store *inboxstore.Store) {
		_, err := store.ReplayAllDead(s.t.Context(), inboxstore.DeadFilter{Consumer: "billing"})
		require.NoError(s.t, err)
	}
	resend := func(s *commandService, _ *inboxstore.Store) {
		s.send("charge:sent")
		s.accept("charge:accepted")
	}

	ways := map[string]func(*commandService, *inboxstore.Store){"replay": replayEach, "bulk replay": replayAll, "resend": resend}
	for _, d := range fixture.Databases {
		for way, repeat := range ways {
			t.Run(d.Name+"/"+way, func(t *testing.T) {
				t.Parallel()

				store := inboxstore.New(uow.New(uow.SQLX(d.Open(t)), d.Dialect))
				s := newCommandService(t, store)
				s.beforeHandle = failPermanently
				s.run(router.SubscriberConfig{})

				s.send("charge:sent")
				s.accept("charge:accepted")
				s.await("dead", "charge:sent", "charge:accepted")

				s.knowsNone.Store(true)
				repeat(s, store)

				s.awaitDeadAsIgnored("charge:sent", "charge:accepted")
			})
		}
	}
}

// The target sees two different messages, because the intake's function builds another payload in each run.
func TestB7_IgnoredResendThatAnIntakeRewritesIsDead(t *testing.T) {
	t.Parallel()

	for _, d := range fixture.Databases {
		t.Run(d.Name, func(t *testing.T) {
			store := inboxstore.New(uow.New(uow.SQLX(d.Open(t)), d.Dialect))
			s := newCommandService(t, store)
			s.beforeHandle = failPermanently

			var runs atomic.Int32
			intake := throttle.Intake(store, "billing", func(e *outboxstore.Envelope) error {
				e.Message = message.NewMessage(e.Message.UUID, fmt.Append(nil, runs.Add(1)))
				return nil
			})
			subscriber, err := inboxstore.NewSubscriber(store, inboxstore.SubscriberConfig{Consumer: "billing"})
			require.NoError(t, err)

			r, err := router.New(router.Config{Inbox: store}, watermill.NopLogger{})
			require.NoError(t, err)
			r.AddConsumerHandler("intake", "orders", s.queue, intake)
			s.addTo(r, subscriber)
			testutil.Run(t, r)

			s.send("charge:1")
			s.await("dead", "charge:1")

			s.knowsNone.Store(true)
			s.send("charge:1")

			s.awaitDeadAsIgnored("charge:1")
		})
	}
}
