//go:build extended

package jobs_test

import (
	"context"
	"database/sql"
	"slices"
	"sync"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/jobs"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A recorder lists the transactions and statements of senders and deliveries. It omits those of the background
// workers, such as claims, whose number depends on the time that passes.
type recorder struct {
	uow.Beginner

	mu         sync.Mutex
	statements []string
}

// senderKey marks the context of a sender.
type senderKey struct{}

func (r *recorder) record(ctx context.Context, statement string) {
	if ctx.Value(senderKey{}) == nil && delivery.FromContext(ctx) == nil {
		return
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.statements = append(r.statements, statement)
}

// take returns the statements since the previous call.
func (r *recorder) take() []string {
	r.mu.Lock()
	defer r.mu.Unlock()

	statements := slices.Clone(r.statements)
	r.statements = nil
	return statements
}

func (r *recorder) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	r.record(ctx, "BEGIN")
	conn, err := r.Beginner.Begin(ctx, opts)
	if err != nil {
		return nil, err
	}
	return &recordedConn{Conn: conn, recorder: r}, nil
}

func (r *recorder) Look(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	r.record(ctx, query)
	return r.Beginner.(uow.Looker).Look(ctx, query, args...)
}

type recordedConn struct {
	uow.Conn
	recorder *recorder
}

func (c *recordedConn) Exec(ctx context.Context, query string, args ...any) (int64, error) {
	c.recorder.record(ctx, query)
	return c.Conn.Exec(ctx, query, args...)
}

func (c *recordedConn) Query(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	c.recorder.record(ctx, query)
	return c.Conn.Query(ctx, query, args...)
}

func TestB1_B4_JobCostsAsManyStatementsAsAnAcceptedMessage(t *testing.T) {
	for _, mode := range []router.Mode{router.Transactional, router.Leased} {
		t.Run(mode.String(), func(t *testing.T) {
			suite.OnSQL(t, func(t *testing.T, s *service) {
				statements := &recorder{Beginner: s.db.Beginner}
				s = newServiceOn(t, s.db, statements)
				h := s.newHarness()

				job := jobs.Add(h.Router, "job", s.ship, jobs.Config{Mode: mode})
				subscriber, err := inboxstore.NewSubscriber(s.inbox, inboxstore.SubscriberConfig{})
				require.NoError(t, err)
				configured := router.Configure(subscriber, router.SubscriberConfig{Mode: mode})
				h.Router.AddConsumerHandler("plain", "plain", configured, jobs.Handler(s.ship))

				sendJob := func(ctx context.Context, id string) error {
					return job.Send(ctx, order{}, jobs.Options{ID: id})
				}
				accept := func(ctx context.Context, id string) error {
					e := outboxstore.Envelope{Message: message.NewMessage(id, []byte("{}"))}
					_, err := s.inbox.Accept(ctx, inboxstore.Envelope{Consumer: "plain", Envelope: e})
					return err
				}
				measure := func(store func(context.Context, string) error, id string) (sending, handling []string) {
					ctx := context.WithValue(t.Context(), senderKey{}, true)
					require.NoError(t, s.work.Do(ctx, func(ctx context.Context) error { return store(ctx, id) }))
					sending = statements.take()

					require.NoError(t, h.Advance(0))
					return sending, statements.take()
				}

				// A store and a handler run some checks only for their first message.
				measure(accept, "first")
				measure(sendJob, "first")

				wantSending, wantHandling := measure(accept, "second")
				sending, handling := measure(sendJob, "second")

				require.Len(t, s.shipped(), 4)
				require.Greater(t, len(wantSending), 1)
				require.Greater(t, len(wantHandling), 1)
				require.Len(t, sending, len(wantSending))
				require.Len(t, handling, len(wantHandling))
			})
		})
	}
}
