package routertest_test

import (
	"context"
	"database/sql"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

var leasedMode = router.SubscriberConfig{Mode: router.Leased}

// service is a harness with a table "ledger". It is also the testing.TB of that harness, and records its output.
type service struct {
	testing.TB
	h  *routertest.Harness
	db *sql.DB // ambient

	mu       sync.Mutex
	failures []string
	notes    []string
	cleanups []func()
}

// runService runs test and its cleanup, and returns what the harness has reported.
func runService(t *testing.T, cfg router.Config, test func(*service)) *service {
	s := &service{TB: t}

	done := make(chan struct{})
	go func() {
		defer close(done)
		s.h = routertest.New(s, cfg)
		s.db = uow.Ambient(s.h.Work)
		s.Cleanup(func() { _ = s.db.Close() })

		s.exec(`CREATE TABLE ledger (id text, cents integer)`)
		test(s)
	}()
	<-done

	for _, cleanup := range slices.Backward(s.cleanups) {
		cleanup()
	}
	return s
}

func (s *service) Cleanup(fn func())                 { s.cleanups = append(s.cleanups, fn) }
func (s *service) Errorf(format string, args ...any) { s.Error(fmt.Sprintf(format, args...)) }
func (s *service) Failed() bool                      { return s.failureText() != "" }
func (s *service) FailNow()                          { runtime.Goexit() }

func (s *service) Fatalf(format string, args ...any) {
	s.Errorf(format, args...)
	s.FailNow()
}

func (s *service) Error(args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failures = append(s.failures, fmt.Sprint(args...))
}

func (s *service) Log(args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.notes = append(s.notes, fmt.Sprint(args...))
}

func (s *service) failureText() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Join(s.failures, "\n")
}

func (s *service) countNotes(text string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Count(strings.Join(s.notes, "\n"), text)
}

func (s *service) exec(statement string) {
	_, err := s.h.DB.Exec(statement)
	require.NoError(s, err)
}

// handle adds the handler "billing" for the topic "orders".
func (s *service) handle(cfg router.SubscriberConfig, fn message.NoPublishHandlerFunc) {
	s.h.Router.AddConsumerHandler("billing", "orders", router.Configure(s.h.Subscriber, cfg), fn)
}

// deliver sends orders that must succeed.
func (s *service) deliver(ids ...string) {
	var orders []*message.Message
	for _, id := range ids {
		orders = append(orders, newOrder(id))
	}
	require.NoError(s, s.h.Deliver("orders", orders...))
}

// book is a handler that inserts a ledger row, in its transaction if it has one.
func (s *service) book(m *message.Message) error {
	_, err := s.db.ExecContext(m.Context(), `INSERT INTO ledger VALUES ($1, 100)`, m.UUID)
	return err
}

func (s *service) ledgerRows() (n int) {
	require.NoError(s, s.h.DB.QueryRow(`SELECT count(*) FROM ledger`).Scan(&n))
	return n
}

func (s *service) publishToOutbox(ctx context.Context, id string) error {
	return s.h.Outbox.Publisher().Publish("billed", message.NewMessageWithContext(ctx, id, nil))
}

// around adds a middleware that calls fn instead of the handler.
func (s *service) around(fn func(m *message.Message, next func() error) error) {
	s.h.Router.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
		return func(m *message.Message) ([]*message.Message, error) {
			return nil, fn(m, func() error {
				_, err := next(m)
				return err
			})
		}
	})
}

// addMiddlewareWithOutput adds the handler "billing", and a middleware that returns a message for the topic "billed".
func (s *service) addMiddlewareWithOutput() {
	s.h.Router.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
		return func(m *message.Message) ([]*message.Message, error) {
			produced, err := next(m)
			return append(produced, newOrder("audit-"+m.UUID)), err
		}
	})

	s.h.Router.AddHandler("billing", "orders", s.h.Subscriber, "billed", s.h.Publisher,
		func(m *message.Message) ([]*message.Message, error) { return nil, s.book(m) })
}

func newOrder(id string) *message.Message { return message.NewMessage(id, []byte(id)) }

// onlyOnce returns a handler that calls fn for each ID once, as a cache of handled IDs would.
func onlyOnce(fn message.NoPublishHandlerFunc) message.NoPublishHandlerFunc {
	var seen sync.Map
	return func(m *message.Message) error {
		if _, repeated := seen.LoadOrStore(m.UUID, true); repeated {
			return nil
		}
		return fn(m)
	}
}
