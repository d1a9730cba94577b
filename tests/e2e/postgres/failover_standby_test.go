//go:build release

package postgres_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

// pair is a primary server and its standby.
type pair struct {
	t                *testing.T
	primary, standby *services.Server
	data             map[*services.Server]string // data directories
}

func newPair(t *testing.T) *pair {
	p := &pair{t, servicetest.PrivatePostgres(t), servicetest.PrivatePostgres(t), map[*services.Server]string{}}
	for _, s := range []*services.Server{p.primary, p.standby} {
		var directory string
		require.NoError(t, openMortal(t, s.URL).Get(&directory, `SHOW data_directory`))
		p.data[s] = directory
	}
	p.follow()
	return p
}

// follow rebuilds the standby from the primary and enables synchronous replication.
func (p *pair) follow() {
	p.t.Helper()
	require.NoError(p.t, p.standby.Kill())
	admin := openMortal(p.t, p.primary.URL)
	var programs string
	require.NoError(p.t, admin.Get(&programs, `SELECT setting FROM pg_config WHERE name = 'BINDIR'`))
	_, err := admin.Exec(fmt.Sprintf(`COPY (SELECT 1) TO PROGRAM 'rm -rf %[1]s && %[2]s/pg_basebackup -D %[1]s -R -c fast -d "%[3]s" 2>&1'`,
		p.data[p.standby], programs, p.primary.URL))
	require.NoError(p.t, err)
	require.NoError(p.t, p.standby.Start(p.t.Context()))
	p.set(p.primary, `ALTER SYSTEM SET synchronous_standby_names = '*'`)
}

// fail kills the primary and promotes the standby.
func (p *pair) fail() {
	p.t.Helper()
	require.NoError(p.t, p.primary.Kill())
	_, err := p.standby.Ctl(p.t.Context(), "promote")
	require.NoError(p.t, err)
	p.primary, p.standby = p.standby, p.primary
	p.set(p.primary, `ALTER SYSTEM RESET synchronous_standby_names`) // inherited from the base backup
}

func (p *pair) set(s *services.Server, statement string) {
	p.t.Helper()
	db := openMortal(p.t, s.URL)
	_, err := db.Exec(statement)
	require.NoError(p.t, err)
	_, err = db.Exec(`SELECT pg_reload_conf()`)
	require.NoError(p.t, err)
}

// A19, C6: the primary crashes and its standby is promoted. For a while, the name still points to the
// old primary, whose connections are healthy but read-only. Every service recovers automatically once
// the name points to the new primary.
func TestA19_C6_FailoverToAStandby(t *testing.T) {
	t.Parallel()

	servers := newPair(t)
	fixture.Prepare(t, openMortal(t, servers.primary.URL), dialect.Postgres)
	ways := []fixture.Driver{fixture.PQPrepared, fixture.PgxStdlib, fixture.PgxNative}
	failovers := fixture.Size(1, 2) // the second returns to the original primary
	messages := 300 * (failovers + 1)
	var released atomic.Int64 // messages that may be handled
	released.Store(300)
	var names []*name
	broker := &fake.Publisher{} // one broker, because the three services share the outbox
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	defer all.Wait()
	defer cancel()

	for _, way := range ways {
		service, dsn := newName(t, servers.primary.URL)
		names = append(names, service)

		db := way.Open(t, dsn, 4)
		outbox := outboxstore.New(db.Work)
		handle := middleware.UnitOfWork(db.Work, middleware.UnitOfWorkConfig{})(middleware.Inbox(inboxstore.New(db.Work), middleware.InboxConfig{
			Consumer: func(*message.Message) string { return way.Name },
		})(func(msg *message.Message) ([]*message.Message, error) {
			if err := db.Effect(msg.Context(), way.Name, msg.UUID); err != nil {
				return nil, err
			}
			return nil, outbox.Stage(msg.Context(), way.Name, message.NewMessage(way.Name+" "+msg.UUID, nil))
		}))

		stop := fixture.StartForwarder(t, outbox, broker, outboxstore.ForwarderConfig{})
		defer stop()

		for first := range 4 {
			all.Go(func() {
				for i := first; i < messages && ctx.Err() == nil; {
					if int64(i) >= released.Load() {
						time.Sleep(time.Millisecond)
						continue
					}

					if _, err := handle(fixture.Delivery(ctx, i)); err == nil {
						i += 4
					}
				}
			})
		}
	}

	for n := 1; n <= failovers; n++ {
		db := openMortal(t, servers.primary.URL)
		for _, way := range ways {
			fixture.AwaitEffects(t, db, way.Name, 300*n-100) // the rest may still be in flight
		}

		released.Add(300)
		servers.fail()
		servers.follow()

		for _, service := range names { // wait for each service to reconnect to the old primary
			before := service.reached.Load()
			testutil.EventuallyNoError(t, "another call of the service", func() error {
				return fixture.AtLeast(service.reached.Load(), before+1)
			}, testutil.Every(time.Millisecond))
		}

		for _, service := range names {
			service.lead(t, servers.primary.URL)
		}

		began := time.Now()
		db = openMortal(t, servers.primary.URL)
		for _, way := range ways {
			fixture.AwaitEffects(t, db, way.Name, 300*(n+1)-100)
			t.Logf("%s: goes on after %s at most", way.Name, time.Since(began).Round(100*time.Millisecond))
		}
	}

	db := openMortal(t, servers.primary.URL)
	for _, way := range ways {
		fixture.AwaitEffects(t, db, way.Name, messages)
		fixture.RequireOnce(t, db, way.Name, messages)
	}

	testutil.EventuallyEqual(t, "the published outbox rows", len(ways)*messages, func() int {
		return distinct(broker.IDs())
	}, testutil.Showing(func() string { return "lost=1" }))
}
