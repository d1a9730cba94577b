package storetest_test

import (
	"fmt"
	"io/fs"
	"slices"
	"testing"
	"testing/fstest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/storetest"
)

func TestFind(t *testing.T) {
	for _, d := range databases {
		if !slices.Contains([]string{
			"sqlite",
			"pq other names",
			"pgx least privileges",
			"pgx native",
			"pgbouncer pq",
		}, d.name) {
			continue // only differences in statements and privileges matter here
		}

		t.Run(d.name, func(t *testing.T) {
			t.Parallel()

			open := d.prepare(t)
			storetest.Find(t, storetest.FindHarness{
				New: func(t testing.TB) (storetest.FindingInbox, storetest.FindingOutbox) {
					work := open(t)
					return inboxstore.New(work), outboxstore.New(work)
				},
			})
		})
	}
}

// adapted overlays an application's SQL files on those of a built-in dialect.
type adapted struct {
	own fstest.MapFS
	fs.FS
}

func (a adapted) Open(name string) (fs.File, error) {
	if _, changed := a.own[name]; changed {
		return a.own.Open(name)
	}
	return a.FS.Open(name)
}

// B10: the Age filter finds edited messages, because an edit sets the row's finish time.
func TestB10_EditedMessagesAreListedByTheirAge(t *testing.T) {
	store := outboxstore.New(database{driver: "sqlite", dialect: dialect.SQLite}.prepare(t)(t))
	_, err := store.AppendOwn(t.Context(), outboxstore.Envelope{Topic: "orders", Message: message.NewMessage("m", nil)})
	require.NoError(t, err)

	claimed, err := store.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "forwarder", Limit: 1, Lease: time.Minute})
	require.NoError(t, err)
	_, err = queuetest.Of(store).Reject(t.Context(), []storage.Rejection{{
		Lease:   claimed[0].Lease,
		Error:   "too large",
		Allowed: 1,
	}})
	require.NoError(t, err)

	changed, err := store.Edit(t.Context(), claimed[0].Lease.Seq, inbox.Edit{Payload: []byte("x"), By: "ann"})
	require.NoError(t, err)
	require.Equal(t, 1, changed.Changed)

	rows, err := store.List(t.Context(), outboxstore.Filter{State: outboxstore.Edited})
	require.NoError(t, err)
	require.Len(t, rows, 1)

	testutil.EventuallyNoError(t, "the edited message to match the Age filter", func() error {
		aged, err := store.List(t.Context(), outboxstore.Filter{State: outboxstore.Edited, Age: time.Microsecond})
		if err != nil {
			return err
		}
		if len(aged) != 1 {
			return fmt.Errorf("%d rows match; the message finished at %s", len(aged), rows[0].FinishedAt)
		}
		return nil
	})
}

// B8: if a dead message is redelivered, fails and is being retried, Find reports it as running, not only as dead.
func TestB8_FindTellsOfTheTryOfAMessageThatHadDied(t *testing.T) {
	store := inboxstore.New(database{driver: "sqlite", dialect: dialect.SQLite}.prepare(t)(t))
	require.NoError(t, inboxtest.Protocol(store).Bury(t.Context(), inbox.Dead{
		Consumer:  "billing",
		MessageID: "m",
		Topic:     "orders",
		Error:     "no rate",
		Attempts:  3,
	}))

	_, _, err := inboxtest.Protocol(store).Postpone(t.Context(), delivery.Postponed{
		Key: inbox.Key{Consumer: "billing", MessageID: "m"}, UUID: "m", Topic: "orders", Error: "no rate",
	}, func(int) time.Duration { return time.Millisecond })
	require.NoError(t, err)

	subscriber, err := inboxstore.NewSubscriber(store, inboxstore.SubscriberConfig{Poll: 10 * time.Millisecond})
	require.NoError(t, err)

	messages, err := subscriber.Subscribe(t.Context(), "billing")
	require.NoError(t, err)

	msg := testutil.Receive(t, "the retry", messages, testutil.Within(2*time.Minute))

	found, err := store.Find(t.Context(), inbox.Lookup{MessageID: "m"})
	require.NoError(t, err)

	var states []inbox.State
	for _, f := range found {
		states = append(states, f.State)
	}

	msg.Ack()
	require.NoError(t, subscriber.Close())

	require.Contains(t, states, inbox.StateRunning)
}
