package postgres_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/pgxuow"
)

// openTenants opens a migrated database with two tenant schemas. "Acme" also has the library's
// tables, and bolt is empty.
func openTenants(t *testing.T) (db *sqlx.DB, dsn string) {
	db, dsn = fixture.OpenPostgresDSN(t)
	_, err := db.Exec(`CREATE SCHEMA bolt; CREATE SCHEMA acme`)
	require.NoError(t, err)
	require.NoError(t, migrate.Up(t.Context(), db.DB, dialect.Postgres.WithNames(dialect.Names{Schema: "acme"})))
	_, err = db.Exec(`ALTER SCHEMA acme RENAME TO "Acme"`)
	require.NoError(t, err)
	return db, dsn
}

func choose(ctx context.Context, work *uow.UnitOfWork, schema string) error {
	conn, err := work.Conn(ctx)
	if err == nil {
		_, err = conn.Exec(ctx, `SET LOCAL search_path TO `+schema)
	}
	return err
}

// A10, C1: a handler that sets search_path to its tenant's schema still uses the original inbox and outbox. Its output
// is forwarded, and redeliveries are recognized.
func TestA10_C1_SearchPathOfAHandler(t *testing.T) {
	testutil.Extended(t)
	t.Parallel()

	for _, way := range fixture.Drivers {
		for _, tenant := range []string{`"Acme"`, `bolt`} {
			t.Run(way.Name+" "+tenant, func(t *testing.T) {
				_, dsn := openTenants(t)
				work := way.Open(t, dsn, 8).Work
				in := inboxstore.New(work)
				out := outboxstore.New(work)
				broker := &fake.Publisher{}

				cfg := router.Config{UnitOfWork: work, Inbox: in, Outbox: out, Publisher: broker}
				if tenant != "bolt" { // a wrapper around the outbox must not change the result
					cfg.Outbox = struct{ router.Outbox }{out}
				}

				r, err := router.New(cfg, nil)
				require.NoError(t, err)
				source := gochannel.NewGoChannel(gochannel.Config{Persistent: true}, nil)
				defer source.Close()

				handle := func(ctx context.Context, consumer string, messages ...*message.Message) ([]*message.Message, error) {
					if err := choose(ctx, work, tenant); err != nil {
						return nil, err
					}

					var sent []*message.Message
					for _, msg := range messages {
						if err := out.Publisher().Publish("published", message.NewMessageWithContext(ctx, consumer+" published "+msg.UUID, nil)); err != nil {
							return nil, err
						}
						sent = append(sent, message.NewMessage(consumer+" returned "+msg.UUID, nil))
					}

					return sent, nil
				}

				single := func(consumer string) message.HandlerFunc {
					return func(msg *message.Message) ([]*message.Message, error) { return handle(msg.Context(), consumer, msg) }
				}
				redelivering := struct{ message.Subscriber }{source}
				r.AddHandler("plain", "in", redelivering, "returned", nil, single("plain"))
				r.AddHandler("accepted", "accepted", redelivering, "returned", nil, single("accepted"))
				r.AddBatchHandler("batch", "in", redelivering, router.BatchConfig{PublishTopic: "returned"}, func(ctx context.Context, messages []*message.Message) ([]*message.Message, error) {
					return handle(ctx, "batch", messages...)
				})

				for n := range 4 { // until every statement is prepared
					require.NoError(t, source.Publish("in", fixture.Delivery(t.Context(), n), fixture.Delivery(t.Context(), n)))
					_, err = in.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "accepted", Topic: "accepted", Message: fixture.Delivery(t.Context(), n)})
					require.NoError(t, err)
				}

				stop := testutil.Run(t, r)
				testutil.EventuallyEqual(t, "the published messages", 4*2*3, func() int {
					return distinct(broker.IDs())
				}, testutil.Showing(func() string { return "lost=1: inserted into a table that no forwarder polls" }))

				stop()

				for _, consumer := range []string{"plain", "batch", "accepted"} {
					seen, err := inboxtest.Protocol(in).Seen(t.Context(), inbox.Key{Consumer: consumer, MessageID: fixture.ID(0)})
					require.NoError(t, err)
					require.Equal(t, way.Name != fixture.PQBinary.Name && way.Name != fixture.PQUnprepared.Name, seen, consumer)
				}
			})
		}
	}
}

// A16: if the pool sets search_path on each connection for a tenant, that path selects the tables.
func TestA16_SearchPathOfAConnection(t *testing.T) {
	admin, dsn := openTenants(t)
	type tenantKey struct{}
	config, err := pgxpool.ParseConfig(dsn)
	require.NoError(t, err)

	config.PrepareConn = func(ctx context.Context, conn *pgx.Conn) (bool, error) {
		_, err := conn.Exec(ctx, `SELECT set_config('search_path', $1, false)`, ctx.Value(tenantKey{}))
		return err == nil, err
	}

	pool, err := pgxpool.NewWithConfig(t.Context(), config)
	require.NoError(t, err)
	defer pool.Close()

	work := uow.New(pgxuow.Pool(pool), dialect.Postgres)
	in := inboxstore.New(work)
	out := outboxstore.New(work)
	for range 2 {
		for _, tenant := range []string{"public", `"Acme"`} {
			require.NoError(t, work.Do(context.WithValue(t.Context(), tenantKey{}, tenant), func(ctx context.Context) error {
				if _, err := in.TryBegin(ctx, inbox.Key{Consumer: "billing", MessageID: "order"}); err != nil {
					return err
				}
				return out.Stage(ctx, "charged", message.NewMessage("charge", nil))
			}))
		}
	}

	for _, table := range []string{`public.inbox_messages`, `public.outbox_messages`, `"Acme".inbox_messages`, `"Acme".outbox_messages`} {
		fixture.RequireRows(t, admin, table, 1)
	}
}

// C1: in an application's transaction, KeepTables pins the tables against later changes of search_path.
func TestC1_TablesAreKeptInATransactionOfOnesOwn(t *testing.T) {
	admin, _ := openTenants(t)
	work := uow.New(uow.SQLX(admin), dialect.Postgres)
	out := outboxstore.New(work)
	request := func(ctx context.Context) error {
		if err := work.KeepTables(ctx, ""); err != nil {
			return err
		}
		if err := choose(ctx, work, `"Acme"`); err != nil {
			return err
		}
		return out.Stage(ctx, "charged", message.NewMessage(rand.Text(), nil))
	}

	require.NoError(t, work.Do(t.Context(), request))
	tx, err := admin.Beginx()
	require.NoError(t, err)
	require.NoError(t, work.Join(t.Context(), tx, request))
	require.NoError(t, tx.Commit())
	fixture.RequireRows(t, admin, `public.outbox_messages`, 2)
	require.NoError(t, work.KeepTables(t.Context(), ""), "without a transaction there is nothing to do")
}

// C1: a handler can publish through its tenant's outbox. If the process forwards another outbox, the
// handler must call KeepTables first.
func TestC1_OutboxOfATenant(t *testing.T) {
	for _, forwards := range []bool{false, true} {
		t.Run(fmt.Sprint("forwards=", forwards), func(t *testing.T) {
			admin, _ := openTenants(t)
			work := uow.New(uow.SQLX(admin), dialect.Postgres)
			in := inboxstore.New(work)

			out := outboxstore.New(work)
			if forwards {
				_, err := outboxstore.NewForwarder(out, &fake.Publisher{}, outboxstore.ForwarderConfig{})
				require.NoError(t, err)
			}

			for _, tenant := range []string{`"Acme"`, `bolt, public`} {
				require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
					if _, err := in.TryBegin(ctx, inbox.Key{Consumer: "billing", MessageID: tenant}); err != nil {
						return err
					}

					if err := choose(ctx, work, tenant); err != nil {
						return err
					}

					if forwards {
						if err := work.KeepTables(ctx, ""); err != nil {
							return err
						}
					}

					return out.Stage(ctx, "charged", message.NewMessage(tenant, nil))
				}))
			}

			fixture.RequireRows(t, admin, `"Acme".outbox_messages`, 1)
			fixture.RequireRows(t, admin, `public.outbox_messages`, 1)
			fixture.RequireRows(t, admin, `public.inbox_messages`, 2)
		})
	}
}

// A10, C1: a transport may deliver several messages in one transaction, so a handler's search_path carries over. Later
// messages still use the original tables.
func TestA10_C1_SearchPathInATransportsTransaction(t *testing.T) {
	for name, open := range map[string]func(t *testing.T, admin *sqlx.DB, dsn string) (work *uow.UnitOfWork, tx any, commit func() error){
		"database/sql": func(t *testing.T, admin *sqlx.DB, _ string) (*uow.UnitOfWork, any, func() error) {
			tx, err := admin.Beginx()
			require.NoError(t, err)
			return uow.New(uow.SQLX(admin), dialect.Postgres), tx, tx.Commit
		},
		"pgx": func(t *testing.T, _ *sqlx.DB, dsn string) (*uow.UnitOfWork, any, func() error) {
			pool, err := pgxpool.New(t.Context(), dsn)
			require.NoError(t, err)
			t.Cleanup(pool.Close)
			tx, err := pool.Begin(t.Context())
			require.NoError(t, err)
			return uow.New(pgxuow.Pool(pool), dialect.Postgres), tx, func() error { return tx.Commit(t.Context()) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			admin, dsn := openTenants(t)
			work, tx, commit := open(t, admin, dsn)
			in := inboxstore.New(work)
			out := outboxstore.New(work)
			backend.Of(work).Forwards()

			for n := range 3 {
				handle := middleware.UnitOfWork(work, middleware.UnitOfWorkConfig{Joiner: func(context.Context) (uow.Joined, bool) { return uow.Joined{Tx: tx}, true }})(
					middleware.Inbox(in, middleware.InboxConfig{Consumer: func(*message.Message) string { return "billing" }})(func(msg *message.Message) ([]*message.Message, error) {
						if err := choose(msg.Context(), work, `"Acme"`); err != nil {
							return nil, err
						}
						return nil, out.Stage(msg.Context(), "charged", message.NewMessage(msg.UUID, nil))
					}))

				_, err := handle(fixture.Delivery(t.Context(), n))
				require.NoError(t, err)
			}

			require.NoError(t, commit())
			fixture.RequireRows(t, admin, `public.inbox_messages`, 3)
			fixture.RequireRows(t, admin, `public.outbox_messages`, 3)
		})
	}
}

// A16: a pool can use any number of different search paths.
func TestA16_ManySearchPaths(t *testing.T) {
	admin, _ := openTenants(t)
	admin.SetMaxOpenConns(1)

	work := uow.New(uow.SQLX(admin), dialect.Postgres)
	in := inboxstore.New(work)
	out := outboxstore.New(work)
	handle := func(id string) error {
		return work.Do(t.Context(), func(ctx context.Context) error {
			if _, err := in.TryBegin(ctx, inbox.Key{Consumer: "billing", MessageID: id}); err != nil {
				return err
			}
			return out.Stage(ctx, "charged", message.NewMessage(id, nil))
		})
	}

	const paths = 20
	for n := range paths {
		schema := fmt.Sprint("s", n)
		_, err := admin.Exec(`CREATE SCHEMA ` + schema + `; SET search_path TO ` + schema + `, public`)
		require.NoError(t, err)
		require.NoError(t, handle(schema))
	}

	fixture.RequireRows(t, admin, `public.outbox_messages`, paths)
}

// A16: after a table moves to another schema on the search path, at most one attempt fails.
func TestA16_MovedTables(t *testing.T) {
	admin, dsn := openTenants(t)
	work := uow.New(uow.SQLX(fixture.OpenPlain(t, fixture.WithParameter(t, dsn, "search_path", "bolt,public"))), dialect.Postgres)
	backend.Of(work).Forwards()

	in := inboxstore.New(work)
	out := outboxstore.New(work)
	handle := func(id string) error {
		return work.Do(t.Context(), func(ctx context.Context) error {
			if _, err := in.TryBegin(ctx, inbox.Key{Consumer: "billing", MessageID: id}); err != nil {
				return err
			}
			return out.Stage(ctx, "charged", message.NewMessage(id, nil))
		})
	}

	require.NoError(t, handle("before"))
	_, err := admin.Exec(`ALTER TABLE outbox_messages SET SCHEMA bolt`)
	require.NoError(t, err)

	if err := handle("after"); err != nil {
		require.NoError(t, handle("after"))
	}

	fixture.RequireRows(t, admin, `bolt.outbox_messages`, 2)
}

// A14: startup warns if several schemas have an outbox and no schema is configured.
func TestA14_SeveralSchemasWithTheTables(t *testing.T) {
	admin, _ := openTenants(t)
	warnings, err := backend.Of(uow.New(uow.SQLX(admin), dialect.Postgres)).Warnings(t.Context())
	require.NoError(t, err)
	require.Len(t, warnings, 1)
	require.Contains(t, warnings[0].Cause, "2 schemas have a table outbox_messages")
	warnings, err = backend.Of(uow.New(uow.SQLX(admin), dialect.Postgres.WithNames(dialect.Names{Schema: "public"}))).Warnings(t.Context())
	require.NoError(t, err)
	require.Empty(t, warnings)
}
