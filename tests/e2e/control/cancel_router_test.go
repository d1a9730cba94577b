//go:build extended

package control_test

import (
	"context"
	"database/sql"
	"errors"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/pgxuow"
)

// cancelInHandlers lets each message cancel a timeout with its own ID, in both stores. The message
// "bad" then fails, which rolls back the transaction that it shares with the message "good".
func cancelInHandlers(t *testing.T, s stores) {
	f := newInboxFixture(t, s)
	o := newOutboxRig(t, s)
	ctx := t.Context()
	cancel := func(ctx context.Context, id string) error {
		in, inErr := f.store.Cancel(ctx, f.consumer, id)
		out, outErr := o.Cancel(ctx, "orders", id)
		if err := errors.Join(inErr, outErr); err != nil {
			return err
		}

		assert.True(t, in.InTime && out.InTime, "%s: %+v %+v", id, in, out)
		if id == "shared bad" || id == "batch bad" {
			return middleware.Permanent(errors.New("declined"))
		}

		return nil
	}

	want := map[string]bool{"shared good": true, "shared bad": false, "batch good": true, "batch bad": false, "hook": true}
	for id := range want {
		f.accept(id, "", time.Hour)
		o.add(outboxPersonal(id, f.tenant, f.secret))
	}

	r, err := router.New(router.Config{Inbox: s.inbox, EnableInbox: router.On, EnableOutbox: router.Off, Retry: router.Retry{Tries: 1}}, nil)
	require.NoError(t, err)
	shared := make(fake.Subscription)
	batch := make(fake.Subscription)
	r.AddConsumerHandler("shared", "paid", router.Configure(shared, router.SubscriberConfig{
		Batch: 2, OnDead: func(ctx context.Context, _ inbox.Dead) error { return cancel(ctx, "hook") },
	}), func(msg *message.Message) error { return cancel(msg.Context(), msg.UUID) })

	r.AddBatchHandler("batch", "paid", batch, router.BatchConfig{MaxMessages: 2, Wait: time.Second},
		func(ctx context.Context, messages []*message.Message) (_ []*message.Message, err error) {
			for _, msg := range messages {
				err = errors.Join(err, cancel(ctx, msg.UUID))
			}
			return nil, err
		})

	testutil.Run(t, r)
	deliverAcked(t, shared, message.NewMessage("shared good", nil), message.NewMessage("shared bad", nil))
	deliverAcked(t, batch, message.NewMessage("batch good", nil), message.NewMessage("batch bad", nil))

	for id, canceled := range want {
		require.Equal(t, canceled, f.find(id)[0].State == inbox.StateCanceled, id)
		require.Equal(t, canceled, o.find(id)[0].State == inbox.StateCanceled, id)
	}

	later := time.Now().Add(2 * time.Hour)
	f.reschedule(ctx, "batch bad", later, true, inbox.StateAccepted)
	require.Equal(t, outboxRescheduled, o.reschedule(ctx, "batch bad", later))
}

func TestF3_CancelInHandlers(t *testing.T) {
	onSQL(t, cancelInHandlers)
}

func TestF3_F5_PgxAndCustomTableNames(t *testing.T) {
	testutil.Extended(t)
	t.Parallel()

	for name, mode := range map[string]pgx.QueryExecMode{"direct": pgx.QueryExecModeCacheStatement, "pgbouncer": pgx.QueryExecModeExec} {
		t.Run(name, func(t *testing.T) {
			direct, through := servicetest.PgBouncerDSN(t)
			if name == "direct" {
				through = direct
			}

			d := dialect.Postgres.WithNames(dialect.Names{Inbox: "in", Stored: "kept", Failures: "failed", Outbox: "out", Version: "version"})
			db, err := sql.Open("postgres", direct)
			require.NoError(t, err)
			require.NoError(t, errors.Join(migrate.Up(t.Context(), db, d), db.Close()))
			config, err := pgxpool.ParseConfig(through)
			require.NoError(t, err)

			config.MaxConns = 8
			config.ConnConfig.DefaultQueryExecMode = mode
			pool, err := pgxpool.NewWithConfig(t.Context(), config)
			require.NoError(t, err)
			t.Cleanup(pool.Close)

			work := uow.New(pgxuow.Pool(pool), d)
			s := stores{work: work, inbox: inboxstore.New(work), outbox: outboxstore.New(work)}
			cancelInHandlers(t, s)

			f := newInboxFixture(t, s)
			o := newOutboxRig(t, s)
			f.postpone("retrying", "")

			f.erase(inbox.Erasure{Tenant: f.tenant}, inbox.EraseResult{Messages: 6, Canceled: 3, Errors: 2})
			require.Equal(t, inbox.EraseResult{Messages: 5, Canceled: 2}, o.erase(inbox.Erasure{Tenant: f.tenant}))

			_, err = f.store.Purge(t.Context(), inboxstore.Retention{Stored: time.Microsecond, Processed: time.Microsecond}, 100)
			require.NoError(t, err)
			_, err = o.Purge(t.Context(), outboxstore.PurgePolicy{Forwarded: time.Microsecond})
			require.NoError(t, err)

			for _, table := range []string{`"kept"`, `"out"`} {
				var remaining int
				query := "SELECT count(*) FROM " + table + " WHERE state = 'canceled' OR erased_at IS NOT NULL"
				require.NoError(t, pool.QueryRow(t.Context(), query).Scan(&remaining))
				require.Zero(t, remaining, table)
			}
		})
	}
}
