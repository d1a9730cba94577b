package wmsqlv4_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/wmsqlv4"
)

// A16, A20: when a plain Watermill router shuts down, a running handler finishes and commits before Run returns. A
// handler that exceeds the timeout is rolled back, and runs again after a restart.
func TestA16_PlainRouterEndedWithinAHandler(t *testing.T) {
	ends := map[string]func(r *message.Router, cancel func()) error{
		"Close":   func(r *message.Router, _ func()) error { return r.Close() },
		"context": func(_ *message.Router, cancel func()) error { cancel(); return nil },
	}

	for _, name := range []string{"sql", "pgx"} {
		for how, end := range ends {
			for _, late := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s %s late=%t", name, how, late), func(t *testing.T) {
					p := plain{site: newSite(t), way: ways[name], end: end, timeout: wait}
					p.publish(t, standardSchema, p.id(0), p.id(1))
					entered := make(chan bool, 1)

					if late {
						p.timeout = time.Millisecond
					}

					stop := p.run(t, func(handler, router context.Context, log *testlog.Logger) {
						entered <- true
						if late {
							<-handler.Done()
							return
						}
						assert.NoError(t, testutil.Poll("the router's shutdown", func() error {
							if router.Err() == nil && !log.Has("debug", "Waiting for subscriber to close") {
								return errors.New("the router is neither canceled nor closing")
							}
							return nil
						}, testutil.Within(wait), testutil.Showing(log.String)))
					})

					<-entered
					stop()

					if late {
						require.Zero(t, p.effects(t))
					} else {
						require.Equal(t, 2, p.effects(t))
					}

					stop = p.run(t, func(context.Context, context.Context, *testlog.Logger) {})
					testutil.EventuallyEqual(t, "the effects of both messages", 4, func() int { return p.effects(t) }, testutil.Within(wait))

					stop()
					require.Equal(t, 4, p.effects(t))
				})
			}
		}
	}
}

// plain is a service on a plain Watermill router.
type plain struct {
	site
	way
	end     func(r *message.Router, cancel func()) error
	timeout time.Duration
}

func (p plain) effects(t *testing.T) (n int) {
	require.NoError(t, p.admin.Get(&n, `SELECT count(*) FROM effects`))
	return n
}

// run starts the service. Its handler writes an effect, calls between, and writes a second effect.
func (p plain) run(t *testing.T, between func(handler, router context.Context, log *testlog.Logger)) (stop func()) {
	db, beginner, closeDB, err := p.open(p.dsn)
	require.NoError(t, err)
	log := testlog.New()
	work := uow.New(beginner, dialect.Postgres)
	own, err := newSubscriber(db, standardSchema, time.Minute)
	require.NoError(t, err)

	r, err := message.NewRouter(message.RouterConfig{CloseTimeout: wait}, log)
	require.NoError(t, err)
	r.AddMiddleware(middleware.Abandoned, middleware.UnitOfWork(work, middleware.UnitOfWorkConfig{Joiner: wmsqlv4.Joiner, Logger: log}),
		middleware.Inbox(inboxstore.New(work), middleware.InboxConfig{Logger: log}))

	ctx, cancel := context.WithCancel(t.Context())
	r.AddConsumerHandler("billing", p.topic, middleware.Joinable(own, p.timeout), func(msg *message.Message) error {
		tx, err := p.tx(msg.Context())
		if err != nil {
			return err
		}

		if err := effect(msg, tx); err != nil {
			return err
		}

		between(msg.Context(), ctx, log)
		return effect(msg, tx)
	})

	running, err := testutil.Start(ctx, r)
	require.NoError(t, err)

	return func() {
		require.NoError(t, p.end(r, cancel))
		require.NoError(t, running.Wait())
		cancel()
		closeDB()
	}
}
