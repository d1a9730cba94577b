//go:build extended

package control_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// deliverAcked sends the messages, and requires that all are acked.
func deliverAcked(t *testing.T, b fake.Subscription, messages ...*message.Message) {
	t.Helper()

	for _, msg := range messages {
		b <- msg
	}

	for _, msg := range messages {
		select {
		case <-msg.Acked():
		case <-msg.Nacked():
			require.FailNow(t, "nacked", "%s %v", msg.UUID, msg.Metadata)
		case <-time.After(time.Minute):
			require.FailNow(t, "not settled", msg.UUID)
		}
	}
}

// eraseRouter starts a consumer whose handler always fails, with the payload in its error. The
// message's steps, a metadata value, select these behaviors:
//   - "early": a middleware fails before the message is deduplicated.
//   - "id=X": that middleware changes the message ID to X.
//   - "retry": the error is not permanent.
func eraseRouter(f inboxFixture) (send func(tenant, id, steps string), calls *atomic.Int64) {
	r, err := router.New(router.Config{Inbox: f.inbox, EnableInbox: router.On, EnableOutbox: router.Off}, nil)
	require.NoError(f.t, err)

	failure := func(msg *message.Message) error {
		err := errors.New(string(msg.Payload))
		if strings.Contains(msg.Metadata["steps"], "retry") {
			return err
		}
		return middleware.Permanent(err)
	}

	r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			if strings.Contains(msg.Metadata["steps"], "early") {
				return nil, failure(msg)
			}
			if _, id, ok := strings.Cut(msg.Metadata["steps"], "id="); ok {
				msg.UUID = id
			}
			return next(msg)
		}
	})

	broker := make(fake.Subscription)
	calls = new(atomic.Int64)
	r.AddConsumerHandler(f.consumer, "orders", router.Configure(broker, router.SubscriberConfig{
		IdempotencyKey: func(msg *message.Message) (string, string) { return msg.Metadata["tenant"], "" },
		Retry:          router.Retry{Tries: 1, Aside: router.On, Pauses: []time.Duration{time.Hour}},
		OnDead:         func(context.Context, inbox.Dead) error { return nil },
	}), func(msg *message.Message) error {
		calls.Add(1)
		return failure(msg)
	})

	testutil.Run(f.t, r)

	return func(tenant, id, steps string) {
		f.t.Helper()
		msg := message.NewMessage(id, []byte("secret of "+tenant))
		msg.Metadata = message.Metadata{"tenant": tenant, "steps": steps, "email": string(msg.Payload)}
		deliverAcked(f.t, broker, msg)
	}, calls
}

func TestF5_InboxEraseBehindARouter(t *testing.T) {
	onEngines(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		ctx := t.Context()

		send, calls := eraseRouter(f)
		messages := [][2]string{{"dead", ""}, {"retrying", "retry"}, {"early", "early"}, {strings.Repeat("x", 300), ""}}
		for _, m := range messages {
			send("acme", m[0], m[1])
		}

		send("ACME", "other case", "")
		send("acme ", "other length", "")

		for range 2 {
			var seq int64
			require.NoError(t, s.db.QueryRowContext(ctx, "SELECT seq FROM inbox_stored WHERE message_id = 'dead' AND state = 'dead'").Scan(&seq))
			_, err := f.store.EditDead(ctx, seq, inbox.Edit{Payload: []byte("secret of acme"), By: "operator"})
			require.NoError(t, err)
			testutil.EventuallyEqual(t, "the edited message to be dead again", 1, func() int {
				return f.count("inbox_stored WHERE message_id = 'dead' AND state = 'dead'")
			})
		}

		others := append(f.dump("secret of ACME"), f.dump("other length")...)

		result, err := f.store.Erase(ctx, inbox.Erasure{Tenant: "acme"})
		require.NoError(t, err)
		require.Equal(t, []int{6, 4}, []int{result.Messages, result.Canceled})

		before := calls.Load()
		for _, m := range messages {
			send("acme", m[0], m[1])
		}

		require.Equal(t, before, calls.Load())
		require.Equal(t, f.dump("secret of acme "), f.dump("secret of acme"))
		require.Equal(t, others, append(f.dump("secret of ACME"), f.dump("other length")...))
	}, "postgres", "mariadb")
}

// A message whose ID a middleware changes is dead in a row with a generated ID.
func TestF5_InboxEraseWithChangedIDs(t *testing.T) {
	for name, erasures := range map[string]func(dead []inboxstore.DeadRow) []inbox.Erasure{
		"delivered ID": func([]inboxstore.DeadRow) []inbox.Erasure { return []inbox.Erasure{{MessageID: "shared"}} },
		"tenant":       func([]inboxstore.DeadRow) []inbox.Erasure { return []inbox.Erasure{{Tenant: "acme"}} },
		"row IDs": func(dead []inboxstore.DeadRow) (all []inbox.Erasure) {
			for _, row := range dead {
				all = append(all, inbox.Erasure{MessageID: row.Envelope.Message.UUID})
			}
			return all
		},
	} {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, s stores) {
				f := newInboxFixture(t, s)
				ctx := t.Context()
				send, calls := eraseRouter(f)
				send("acme", "shared", "id=1")
				send("acme", "shared", "id=2")

				dead, err := f.store.ListDead(ctx, inboxstore.DeadFilter{})
				require.NoError(t, err)
				require.Len(t, dead, 2)

				send("globex", "other", "id=3")
				others := f.dump("globex")
				require.NotEmpty(t, others)

				for _, erasure := range erasures(dead) {
					_, err := f.store.Erase(ctx, erasure)
					require.NoError(t, err)
				}
				require.Empty(t, f.dump("secret of acme"))

				send("acme", "shared", "id=1")
				send("acme", "shared", "id=2")
				require.Empty(t, f.dump("secret of acme"), "a redelivery stores the payload again")
				require.Equal(t, others, f.dump("globex"))
				require.Zero(t, calls.Load())
			})
		})
	}
}
