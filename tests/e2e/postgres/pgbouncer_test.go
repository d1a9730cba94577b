//go:build extended

package postgres_test

import (
	"bytes"
	"context"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// throughPooler opens a migrated database behind PgBouncer in transaction mode. There are twice as many client
// connections as server connections.
func throughPooler(t *testing.T, way fixture.Driver) (direct *sqlx.DB, db fixture.Pool) {
	address, through := servicetest.PgBouncerDSN(t)
	direct = fixture.OpenPostgres(t, fixture.WithParameter(t, address, "application_name", "direct"))
	return direct, way.Open(t, through, 16)
}

// requireShared checks that the pooler shared its server connections among the clients.
func requireShared(t *testing.T, direct *sqlx.DB) {
	var servers int
	require.NoError(t, direct.Get(&servers, `SELECT count(*) FROM pg_stat_activity
		WHERE datname = current_database() AND backend_type = 'client backend' AND application_name <> 'direct'`))
	require.Positive(t, servers)
	require.LessOrEqual(t, servers, 8)
}

// D8: the producer, outbox, forwarder, inbox and handlers all work through the pooler. Every message
// is delivered twice.
func TestD8_PgBouncerRunsTheWholePath(t *testing.T) {
	t.Parallel()

	const messages = 200
	for _, way := range fixture.PoolerDrivers {
		t.Run(way.Name, func(t *testing.T) {
			direct, db := throughPooler(t, way)
			outbox := outboxstore.New(db.Work)
			broker := fixture.Twice{GoChannel: gochannel.NewGoChannel(gochannel.Config{Persistent: true}, nil)}
			defer broker.Close()

			r, err := router.New(router.Config{UnitOfWork: db.Work, Inbox: inboxstore.New(db.Work), Outbox: outbox, Publisher: broker}, nil)
			require.NoError(t, err)
			source := struct{ message.Subscriber }{broker}
			r.AddHandler("first", "in", source, "middle", nil, func(msg *message.Message) ([]*message.Message, error) {
				return []*message.Message{msg}, db.Effect(msg.Context(), "first", msg.UUID)
			})

			consumers := []string{"second", "third", "fourth", "fifth"}
			for _, name := range consumers {
				r.AddConsumerHandler(name, "middle", source, func(msg *message.Message) error {
					return db.Effect(msg.Context(), name, msg.UUID)
				})
			}

			stop := testutil.Run(t, r)

			var producers sync.WaitGroup
			for p := range 4 {
				producers.Go(func() {
					for i := p; i < messages; i += 4 {
						assert.NoError(t, db.Work.Do(t.Context(), func(ctx context.Context) error {
							return outbox.Publisher().Publish("in", fixture.Delivery(ctx, i))
						}))
					}
				})
			}

			producers.Wait()
			for _, name := range consumers {
				fixture.AwaitEffects(t, direct, name, messages)
			}

			requireShared(t, direct)
			stop()

			for _, name := range append(consumers, "first") {
				fixture.RequireOnce(t, direct, name, messages)
			}

			testutil.EventuallyEqual(t, "an idle pool (otherwise a connection leaked)", 0, db.InUse)
		})
	}
}

// D8: concurrent duplicates, failing handlers and lookups outside transactions all work through the pooler.
func TestD8_PgBouncerKeepsRacesApart(t *testing.T) {
	const messages, copies, inParallel = 200, 3, 8
	for _, way := range fixture.PoolerDrivers {
		t.Run(way.Name, func(t *testing.T) {
			direct, db := throughPooler(t, way)
			store := inboxstore.New(db.Work)

			var failed sync.Map
			handle := fixture.InboxHandler(db.Work, middleware.UnitOfWorkConfig{}, func(msg *message.Message) error {
				if err := db.Effect(msg.Context(), "racer", msg.UUID); err != nil {
					return err
				}
				if _, twice := failed.LoadOrStore(msg.UUID, true); !twice {
					return fixture.ErrPlanned
				}
				return nil
			})

			slots := make(chan struct{}, inParallel)
			var all sync.WaitGroup
			for i := range messages {
				for range copies {
					slots <- struct{}{}

					all.Go(func() {
						defer func() { <-slots }()
						fixture.DeliverUntilAcked(t, handle, i)
						seen, err := inboxtest.Protocol(store).Seen(t.Context(), inbox.Key{Consumer: "racer", MessageID: fixture.ID(i)})
						assert.NoError(t, err)
						assert.Equal(t, way.Name != fixture.PQBinary.Name && way.Name != fixture.PQUnprepared.Name, seen, "lib/pq has no safe way to look")
					})
				}
			}

			all.Wait()
			requireShared(t, direct)

			fixture.RequireOnce(t, direct, "racer", messages)
			testutil.EventuallyEqual(t, "an idle pool (otherwise a connection leaked)", 0, db.InUse)
		})
	}
}

// D3, D8: migrations take no session-level lock.
func TestD3_D8_MigrationsThroughPgBouncer(t *testing.T) {
	_, through := servicetest.PgBouncerDSN(t)
	admin := fixture.OpenPlain(t, fixture.WithParameter(t, through, "binary_parameters", "yes"))
	for range 2 {
		require.NoError(t, migrate.Up(t.Context(), admin.DB, dialect.Postgres))
	}
	db := fixture.PQBinary.Open(t, through, 1)
	require.NoError(t, inboxstore.New(db.Work).Check(t.Context()))
	require.NoError(t, outboxstore.New(db.Work).Check(t.Context()))
}

// openPrepared opens a unit of work on lib/pq with prepared statements, the usual setup without a pooler.
func openPrepared(t *testing.T, dsn string) *uow.UnitOfWork {
	return fixture.PQPrepared.Open(t, dsn, 3).Work
}

// D8: startup fails and names the remedy if a pooler shares prepared statements between clients. Session mode and
// direct connections pass this check.
func TestD8_PreparedStatementsBehindAPooler(t *testing.T) {
	address, through := servicetest.PgBouncerDSN(t)
	direct := fixture.OpenPostgres(t, address)

	for range 3 {
		work := openPrepared(t, through)
		for range 2 {
			require.ErrorContains(t, inboxstore.New(work).Check(t.Context()), "uow.Unprepared()")
			require.ErrorContains(t, outboxstore.New(work).Check(t.Context()), "uow.Unprepared()")
		}

		r, err := router.New(router.Config{UnitOfWork: work, Inbox: inboxstore.New(work)}, nil)
		require.NoError(t, err)
		require.ErrorContains(t, r.Run(t.Context()), "uow.Unprepared()")

		require.NoError(t, outboxstore.New(openPrepared(t, address)).Check(t.Context()))
		require.NotErrorIs(t, outboxstore.New(openPrepared(t, servicetest.SessionModeDSN(t))).Check(t.Context()), uow.ErrStatementsShared)
	}

	var left int
	pooled := fixture.OpenPlain(t, fixture.WithParameter(t, through, "binary_parameters", "yes"))
	require.NoError(t, pooled.Get(&left, `SELECT count(*) FROM pg_prepared_statements`))
	require.Zero(t, left, "others would fail at these")
	require.NoError(t, direct.Ping())
}

// C4, D8: two clients behind a pooler skip the startup check. They prepare different statements with
// the same name on different server connections. The second client must not run the first client's
// statement when it gets that connection.
func TestC4_D8_StatementsAreNotMixedUpByAPooler(t *testing.T) {
	address, through := servicetest.PgBouncerDSN(t)
	direct := fixture.OpenPostgres(t, address)

	run := func(work *uow.UnitOfWork, consumer string) {
		t.Helper()
		require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
			conn, err := work.Conn(ctx)
			require.NoError(t, err)
			_, err = conn.Exec(ctx, `INSERT INTO effects VALUES ('`+consumer+`', $1)`, "m")
			return err
		}))
	}

	first := fixture.PQPrepared.Open(t, through, 2).Work
	second := fixture.PQPrepared.Open(t, through, 2).Work

	for range 4 {
		run(first, "first")
	}

	holder, err := fixture.OpenPlain(t, through).Begin() // occupies the most recently used server connection
	require.NoError(t, err)
	_, err = holder.Exec(`SELECT 1`)
	require.NoError(t, err)

	for range 4 {
		run(second, "second")
	}

	require.NoError(t, holder.Rollback())
	run(second, "second")
	require.Equal(t, []int{4, 5}, []int{fixture.Effects(t, direct, "first"), fixture.Effects(t, direct, "second")}, "lost=1: another client's statement was run")
}

// hold is a writer that blocks writes containing text until free is closed.
type hold struct {
	text string
	held chan struct{}
	once sync.Once
	free chan struct{}
}

func (h *hold) Write(sent []byte) (int, error) {
	if bytes.Contains(sent, []byte(h.text)) {
		h.once.Do(func() { close(h.held) })
		<-h.free
	}
	return len(sent), nil
}

// D8: pooler detection does not block a caller that has a deadline.
func TestD8_LookAtThePoolerKeepsNobodyWaiting(t *testing.T) {
	direct, dsn := fixture.OpenPostgresDSN(t)
	look := &hold{text: "pg_prepared_statements", held: make(chan struct{}), free: make(chan struct{})}
	_, through := newName(t, dsn, look)
	work := openPrepared(t, through)
	out := outboxstore.New(work)
	hurried, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()

	stage := func() {
		require.NoError(t, work.Do(hurried, func(ctx context.Context) error {
			return out.Stage(ctx, "charged", fixture.Delivery(ctx, fixture.Effects(t, direct, "")))
		}))
	}

	stage()
	stage()
	<-look.held
	stage()
	close(look.free)
	stage()
}

// D8: pooler detection preserves the application's session state, even in a pool of one connection.
func TestD8_LookAtThePoolerLeavesTheSession(t *testing.T) {
	_, dsn := fixture.OpenPostgresDSN(t)
	for name, c := range map[string]struct{ set, show, want string }{
		"role":      {`GRANT SELECT ON ALL TABLES IN SCHEMA public TO pg_monitor; GRANT SELECT ON ALL SEQUENCES IN SCHEMA public TO pg_monitor; SET ROLE pg_monitor`, `SELECT current_user`, "pg_monitor"},
		"time zone": {`SET TIME ZONE 'Asia/Tokyo'`, `SHOW TimeZone`, "Asia/Tokyo"},
		"statement": {`PREPARE mine AS SELECT 1`, `SELECT name FROM pg_prepared_statements WHERE name = 'mine'`, "mine"},
		"setting":   {`SET work_mem = '5MB'`, `SHOW work_mem`, "5MB"},
		"tenant":    {`SET app.tenant = 'acme'`, `SHOW app.tenant`, "acme"},
	} {
		t.Run(name, func(t *testing.T) {
			db := fixture.OpenPlain(t, dsn)
			db.SetMaxOpenConns(1)
			_, err := db.Exec(c.set)
			require.NoError(t, err)
			require.NoError(t, outboxstore.New(uow.New(uow.SQLX(db), dialect.Postgres)).Check(t.Context()))
			var got string
			require.NoError(t, db.Get(&got, c.show))
			require.Equal(t, c.want, got)
		})
	}
}
