//go:build extended

package mysql_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func refund(context.Context, inbox.Dead) error { return nil }

// buryWithHook stores a broker's message as dead. hook may be nil.
func buryWithHook(v variant, hook delivery.DeadHook) step {
	return func(ctx context.Context, s service, id string) {
		e := v(id)[0]
		dead := died(id, e.IdempotencyKey)
		dead.Tenant = e.Tenant
		dead.Payload = e.Message.Payload

		details := delivery.Details{Broker: true, KeyConfirmed: true, Hook: hook}
		require.NoError(s, storeapi.InboxOf(s.in).Bury(ctx, dead, details))
	}
}

// startHookedHandler runs a handler with a dead hook until the test ends. It returns the number of the handler's runs.
func (s service) startHookedHandler() *atomic.Int32 {
	r, err := router.New(router.Config{Inbox: s.in, EnableInbox: router.On, OnDead: refund}, watermill.NopLogger{})
	require.NoError(s, err)

	runs := new(atomic.Int32)
	broker := gochannel.NewGoChannel(gochannel.Config{}, watermill.NopLogger{})
	r.AddConsumerHandler("billing", "orders", broker, func(*message.Message) error {
		runs.Add(1)
		return nil
	})

	result := make(chan error, 1)
	go func() { result <- r.Run(s.Context()) }()
	testutil.AwaitRunning(s.T, r, result)
	s.Cleanup(func() { require.NoError(s, <-result) })

	return runs
}

func (s service) awaitEmptyQueue() {
	testutil.Eventually(s.T, "an empty queue", func() bool {
		return count(s.T, s.db, `SELECT COUNT(*) FROM inbox_stored WHERE state IN ('accepted', 'leased')`) == 0
	})
}

// Accept cannot see a hook that has committed after the snapshot, so it stores the resend beside the dead letter.
func TestA16_B14_ResendIsSkippedIfItsHookCommitsAfterTheSnapshot(t *testing.T) {
	otherPayload := func(id string) []outboxstore.Envelope {
		list := plain(id)
		list[0].Message.Payload = []byte("other")
		return list
	}

	cases := map[string]struct {
		early            step
		original, resend variant
		deadLetters      int
	}{
		"without a key":            {original: plain, resend: plain, deadLetters: 1},
		"with a key":               {original: keyed, resend: keyed, deadLetters: 1},
		"dead before the snapshot": {early: buryWithHook(plain, nil), original: plain, resend: plain, deadLetters: 1},
		"with another payload":     {original: plain, resend: otherPayload, deadLetters: 2},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			db, _, _ := openInbox(t, "")
			s := newService(t, db)
			runs := s.startHookedHandler()
			s.run(nil, c.early, "m")

			tx := s.begin()
			s.run(nil, buryWithHook(c.original, refund), "m")
			deadSeq := int64(count(t, db, `SELECT seq FROM inbox_stored`))
			s.run(tx, accept(c.resend, inboxstore.Accepted), "m")
			require.NoError(t, tx.Commit())
			s.awaitEmptyQueue()

			require.Zero(t, runs.Load())
			dead, err := s.in.ListDead(t.Context(), inboxstore.DeadFilter{})
			require.NoError(t, err)
			require.Len(t, dead, c.deadLetters)
			require.Equal(t, deadSeq, dead[0].Seq)

			// The dead letter still stops a resend, and its replay runs.
			s.run(nil, accept(c.original, inboxstore.AlreadyAccepted), "m")
			_, err = s.in.ReplayDead(t.Context(), deadSeq)
			require.NoError(t, err)
			s.awaitEmptyQueue()
			require.EqualValues(t, 1, runs.Load())
		})
	}
}
