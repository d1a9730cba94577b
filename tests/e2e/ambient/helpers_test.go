package ambient

import (
	"bytes"
	"context"
	"database/sql"
	"fmt"
	"log"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/pgxuow"
)

func driverTx(ctx context.Context) database {
	if tx, err := uow.Tx[pgx.Tx](ctx); err == nil {
		return fromPgx(tx)
	}
	tx, _ := uow.Tx[*sql.Tx](ctx)
	return fromSQL(tx)
}

// pattern is ordinary repository code, which a handler runs.
type pattern struct {
	name    string
	drivers []string // nil means all

	// The outcomes list the committed charges, and end with "failed" if the handler did.
	pool    string
	ambient string // "" if it is that of the pool

	events string // that a dry run logs
	unseen string // the start of the row in the guide, if a dry run cannot see the difference

	before func(context.Context, *stage) // runs in a middleware
	run    func(context.Context, *stage) error
}

// stage is the database of a pattern, in one of the three modes.
type stage struct {
	*fixture
	database
	t   *testing.T
	std *sql.DB // nil for pgxpool
	pgx pgxDBTX // nil for the other drivers

	site  string    // that a dry run must log
	conn  *sql.Conn // from before
	after func()    // runs in the middleware, after the commit
}

func newStage(t *testing.T, driver, mode string) stage {
	s := stage{fixture: newFixture(t, driver, 16), t: t}
	var opts []uow.AmbientOption
	if mode == "dry run" {
		opts = append(opts, uow.DryRun())
	}

	if s.native == nil {
		s.std = s.pool
		if mode != "pool" {
			s.std = s.sql(t, opts...)
		}
		s.database = fromDB(s.std)
		return s
	}

	cfg := s.native.Config()
	cfg.PrepareConn = nil
	pool, err := pgxpool.NewWithConfig(context.Background(), cfg)
	require.NoError(t, err)
	t.Cleanup(pool.Close)

	s.work = uow.New(pgxuow.Pool(pool), dialect.Postgres)
	s.pgx = pool
	s.database = fromPgx(pool)
	if mode != "pool" {
		db := pgxuow.Ambient(s.work, opts...)
		s.database = fromPgx(db)
		s.pgx = db
	}

	return s
}

// around is the middleware of a pattern. It sends the handler's result to done.
func (s *stage) around(p *pattern, done chan<- error) message.HandlerMiddleware {
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			s.site = ""
			s.after = func() {}

			if p.before != nil {
				p.before(msg.Context(), s)
			}

			_, err := next(msg)
			s.after()
			done <- err
			return nil, err
		}
	}
}

// serve runs a strict router until the test ends. A message is dead after three failures.
func (f *fixture) serve(t *testing.T, add func(*router.Router)) *testlog.Logger {
	log := testlog.New()
	r, err := router.New(router.Config{
		Inbox: inboxstore.New(f.work), Outbox: outboxstore.New(f.work), Publisher: &fake.Publisher{},
		Retry:  router.Retry{Tries: 1, Pauses: []time.Duration{time.Millisecond, time.Millisecond}},
		Strict: true, AcceptWarnings: []string{"database_can_lose_messages", "ordering_unknown"},
		Accepted: inboxstore.SubscriberConfig{Poll: 20 * time.Millisecond},
	}, log)
	require.NoError(t, err)

	add(r)
	testutil.Run(t, r)

	return log
}

func orders(n int) (ids []string) {
	for i := range n {
		ids = append(ids, fmt.Sprintf("%03d", i))
	}
	return ids
}

// failing returns a handler that fails after its write, once for every third message.
func failing(charge repository) message.NoPublishHandlerFunc {
	var failed sync.Map
	return func(msg *message.Message) error {
		if err := charge(msg.Context(), msg.UUID); err != nil {
			return err
		}
		if _, again := failed.LoadOrStore(msg.UUID, true); !again && msg.UUID[2]%3 == 0 {
			return errInjected
		}
		return nil
	}
}

// captureDefaultLog collects the lines of log/slog. The test cannot run in parallel.
func captureDefaultLog(t *testing.T) *bytes.Buffer {
	out := new(bytes.Buffer)
	previous := log.Writer()
	log.SetOutput(out)
	t.Cleanup(func() { log.SetOutput(previous) })
	return out
}

// events returns the sorted IDs of the committed messages on the topic "events".
func (f *fixture) events(t require.TestingT) (ids []string) {
	require.NoError(t, sqlx.NewDb(f.admin.DB, "").Select(&ids, `
		SELECT message_id FROM outbox_messages WHERE topic = 'events'
		UNION ALL SELECT message_id FROM inbox_stored WHERE topic = 'events' ORDER BY 1`))
	return ids
}
