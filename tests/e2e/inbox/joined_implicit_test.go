//go:build extended

package inbox_test

import (
	"database/sql"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	wmsql "github.com/ThreeDotsLabs/watermill-sql/v3/pkg/sql"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/wmsqluow"
)

// writeToSubscribersTx is a handler that was written for plain Watermill.
func writeToSubscribersTx(msg *message.Message) (*sql.Tx, error) {
	tx, ok := wmsql.TxFromContext(msg.Context())
	if !ok {
		return nil, errors.New("no transaction")
	}
	_, err := tx.ExecContext(msg.Context(), fixture.InsertOneEffect, "joined", msg.UUID)
	return tx, err
}

// A16: the transaction of a v3 subscriber is lost after three messages were handled in it.
func TestA16_HandlerWithoutJoinerKeepsEveryWrite(t *testing.T) {
	t.Parallel()

	s := newJoinedSite(t, time.Minute)
	s.publish(t, 5)

	var crashed atomic.Bool
	s.run(t, router.Config{}, func(r *router.Router, _ message.Subscriber) {
		r.AddConsumerHandler("joined", "orders", s.subscriber(t), func(msg *message.Message) error {
			tx, err := writeToSubscribersTx(msg)
			if err == nil && msg.UUID == fixture.ID(3) && !crashed.Swap(true) {
				_, err = tx.Exec(`SELECT pg_terminate_backend(pg_backend_pid())`)
			}
			return err
		})
	})

	s.awaitOffset(t, 5)
	fixture.RequireOnce(t, s.db, "joined", 5)
	require.Equal(t, 1, s.log.Count("error", "joiner_missing"), "%s", s.log)
}

// A16: a handler that ignores the subscriber's transaction commits before the subscriber does.
func TestA16_HandlerThatIgnoresTheSubscribersTransactionIsNotJoined(t *testing.T) {
	t.Parallel()

	s := newJoinedSite(t, time.Minute)
	s.publish(t, 2)

	committed := make(chan int, 2)
	s.run(t, router.Config{}, func(r *router.Router, _ message.Subscriber) {
		r.AddConsumerHandler("own", "orders", s.subscriber(t), func(msg *message.Message) error {
			committed <- fixture.Effects(t, s.db, "own")
			return fixture.Effect(msg, "own")
		})
	})

	s.awaitOffset(t, 2)
	require.Equal(t, []int{0, 1}, []int{<-committed, <-committed})
	require.NotContains(t, s.log.String(), "Joiner")
}

func TestA16_StoredMessageHasATransactionOfVersion3(t *testing.T) {
	t.Parallel()
	s := newJoinedSite(t, time.Minute)
	s.runStored(t, router.SubscriberConfig{Joiner: wmsqluow.Joiner})
	fixture.AwaitEffects(t, s.db, "joined", 1)
}

func TestA16_StoredMessageWithoutJoinerNamesTheFix(t *testing.T) {
	t.Parallel()
	s := newJoinedSite(t, time.Minute)
	s.runStored(t, router.SubscriberConfig{})
	testutil.Eventually(t, "the event stored_message_needs_joiner", func() bool {
		return s.log.Has("error", "stored_message_needs_joiner")
	}, testutil.Showing(s.log.String))
}

// runStored runs a handler for one message that comes from the inbox table.
func (s *joinedSite) runStored(t *testing.T, cfg router.SubscriberConfig) {
	_, err := inboxstore.New(uow.New(uow.SQLX(s.db), dialect.Postgres)).AcceptOwn(t.Context(),
		inboxstore.Envelope{Consumer: "joined", Topic: "orders", Message: message.NewMessage(fixture.ID(0), nil)})
	require.NoError(t, err)

	s.run(t, router.Config{}, func(r *router.Router, _ message.Subscriber) {
		r.AddConsumerHandler("joined", "orders", router.Configure(s.subscriber(t), cfg), func(msg *message.Message) error {
			_, err := writeToSubscribersTx(msg)
			return err
		})
	})
}
