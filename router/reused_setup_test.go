package router_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// reuseService is a router on SQLite. A failed message is retried once, after an hour.
type reuseService struct {
	*bench
	t       *testing.T
	db      *sql.DB
	store   *inboxstore.Store
	source  fake.Subscriber
	restart func()
	inner   []message.HandlerMiddleware // applied by the next restart
	handled chan string                 // the payload, followed by the header "order"
	hooks   atomic.Int32
	open    atomic.Int32 // deliveries without an ack or a nack

	handlerFails, middlewareFails atomic.Bool
}

func newReuseService(t *testing.T, cfg router.SubscriberConfig, more ...func(*router.Config)) *reuseService {
	db, store, tables := newSQLiteInbox(t)
	s := &reuseService{t: t, db: db, store: store, handled: make(chan string, 10)}
	cfg.Ordered = router.Off
	cfg.Retry.Pauses = []time.Duration{time.Hour}
	cfg.Retry.MaxAttempts = 2
	cfg.OnDead = func(context.Context, inbox.Dead) error {
		s.hooks.Add(1)
		return nil
	}

	s.restart = func() {
		if s.bench != nil {
			require.NoError(t, s.Close())
		}

		s.bench = newBench(t, append([]func(*router.Config){tables}, more...)...)
		s.source = make(fake.Subscriber)
		s.AddSubscriberDecorators(message.MessageTransformSubscriberDecorator(s.track))

		h := s.AddConsumerHandler("billing", "a", router.Configure(s.source, cfg), func(msg *message.Message) error {
			if s.handlerFails.Load() {
				return errors.New("declined")
			}
			if s.inner == nil {
				assert.Equal(t, "id", msg.UUID)
			}
			s.handled <- string(msg.Payload) + msg.Metadata["order"]
			return nil
		})

		h.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				if s.middlewareFails.Load() {
					return nil, errors.New("unavailable")
				}
				return next(msg)
			}
		})

		h.AddMiddleware(s.inner...)
		testutil.Run(t, s)
	}

	s.restart()
	return s
}

// track counts a delivery until it ends. It can still have work to do after its result is visible in the tables.
func (s *reuseService) track(msg *message.Message) {
	s.open.Add(1)

	go func() {
		defer s.open.Add(-1)
		select {
		case <-msg.Acked():
		case <-msg.Nacked():
		case <-s.t.Context().Done():
		}
	}()
}

// reusedMessage is a message with the ID "id". order is its header "order".
type reusedMessage struct{ payload, order string }

// send delivers a message, and waits for its ack.
func (s *reuseService) send(m reusedMessage) {
	msg := message.NewMessage("id", []byte(m.payload))
	msg.Metadata.Set("order", m.order)
	s.source <- msg
	testutil.Receive(s.t, "the message's ack", msg.Acked())
}

// sendDead sends a message that fails, and gives up on it. That runs no dead hook, after which another payload with
// its ID could not run.
func (s *reuseService) sendDead(m reusedMessage) {
	s.handlerFails.Store(true)
	defer s.handlerFails.Store(false)
	s.send(m)

	waiting, err := s.store.ListWaiting(s.t.Context(), inboxstore.DeadFilter{})
	require.NoError(s.t, err)
	require.NotEmpty(s.t, waiting)
	s.apply(s.store.GiveUp, waiting[0].Seq)
}

// retryFirst retries the first waiting message now.
func (s *reuseService) retryFirst() {
	waiting, err := s.store.ListWaiting(s.t.Context(), inboxstore.DeadFilter{})
	require.NoError(s.t, err)
	require.NotEmpty(s.t, waiting)

	s.apply(s.store.RetryNow, waiting[0].Seq)
}

// exhaustRetries runs the two retries after which two failing messages are both dead.
func (s *reuseService) exhaustRetries() {
	for range 2 {
		s.retryFirst()
	}
}

// edit replaces the payload of a dead message, as an operator would.
func (s *reuseService) edit(seq int64, payload string) {
	s.apply(func(ctx context.Context, seqs ...int64) (inboxstore.Changed, error) {
		return s.store.EditDead(ctx, seqs[0], inbox.Edit{Payload: []byte(payload), By: "operator"})
	}, seq)
}

// apply runs an operator's command, and waits until no message is due or being delivered.
func (s *reuseService) apply(command func(context.Context, ...int64) (inboxstore.Changed, error), seq int64) {
	_, err := command(s.t.Context(), seq)
	require.NoError(s.t, err)

	testutil.EventuallyNoError(s.t, "the end of the due deliveries", func() error {
		const countDue = `SELECT count(*) FROM inbox_stored WHERE finished_at IS NULL AND due_at < ?`
		var due int
		if err := s.db.QueryRow(countDue, time.Now().Add(time.Minute).UnixMicro()).Scan(&due); err != nil {
			return err
		}

		if open := s.open.Load(); due != 0 || open != 0 {
			return fmt.Errorf("%d messages are due, and %d deliveries are open", due, open)
		}
		return nil
	})
}

// requireDead checks the number of dead messages, and returns them.
func (s *reuseService) requireDead(n int) []inboxstore.DeadRow {
	dead, err := s.store.ListDead(s.t.Context(), inboxstore.DeadFilter{})
	require.NoError(s.t, err)
	require.Len(s.t, dead, n)
	return dead
}
