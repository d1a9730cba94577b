//go:build extended

package postgres_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A6: a statement_timeout that interrupts the wait for a concurrent delivery counts as a lock timeout, not a failure.
func TestA6_StatementTimeoutBelowTheLockWait(t *testing.T) {
	_, dsn := fixture.OpenPostgresDSN(t)
	first := fixture.PQPrepared.Open(t, dsn, 1).Work

	second := fixture.PQPrepared.Open(t, fixture.WithParameter(t, dsn, "statement_timeout", "2000"), 1).Work
	store := inboxstore.New(second, inboxstore.LockWait(time.Hour))
	key := inbox.Key{Consumer: "billing", MessageID: "order"}
	require.NoError(t, first.Do(t.Context(), func(ctx context.Context) error {
		_, err := inboxstore.New(first).TryBegin(ctx, key)
		require.NoError(t, err)

		require.ErrorIs(t, second.Do(uow.Detach(ctx), func(ctx context.Context) error {
			outcome, err := store.TryBegin(ctx, key)
			require.NoError(t, err)
			require.Equal(t, inbox.InFlight, outcome)
			return fixture.ErrUndo
		}), fixture.ErrUndo)

		require.ErrorIs(t, second.Do(uow.Detach(ctx), func(ctx context.Context) error {
			_, err := inboxtest.Protocol(store).TryBeginBatch(ctx, []inbox.Key{key})
			require.Equal(t, dialect.LockTimeout, second.Class(err), "%v", err)
			return fixture.ErrUndo
		}), fixture.ErrUndo)

		return nil
	}))
}

// A19: while the server's disk is full, a delivery is held and retried without counting attempts.
func TestA19_FullDiskIsNobodysFault(t *testing.T) {
	db, _ := fixture.OpenPostgresDSN(t)
	_, err := db.Exec(`CREATE FUNCTION full_disk() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
		RAISE EXCEPTION 'No space left on device' USING ERRCODE = 'disk_full'; END $$;
		CREATE TRIGGER full_disk BEFORE INSERT ON effects FOR EACH ROW EXECUTE FUNCTION full_disk()`)
	require.NoError(t, err)

	work := uow.New(uow.SQLX(db), dialect.Postgres)
	store := inboxstore.New(work)
	consumer := func(*message.Message) string { return "billing" }
	var tries atomic.Int64
	handle := middleware.Attempts(store, middleware.AttemptsConfig{Consumer: consumer, Max: 1})(
		middleware.UnitOfWork(work, middleware.UnitOfWorkConfig{WaitInitial: time.Millisecond, WaitMax: time.Millisecond})(
			middleware.Inbox(store, middleware.InboxConfig{Consumer: consumer})(func(msg *message.Message) ([]*message.Message, error) {
				tries.Add(1)
				return nil, fixture.Effect(msg, "billing")
			})))

	handled := make(chan error, 1)
	go func() {
		_, err := handle(fixture.Delivery(t.Context(), 0))
		handled <- err
	}()

	testutil.EventuallyNoError(t, "the retries of the delivery", func() error {
		return fixture.AtLeast(tries.Load(), 6)
	}, testutil.Every(time.Millisecond))
	_, err = db.Exec(`DROP TRIGGER full_disk ON effects`)
	require.NoError(t, err)
	require.NoError(t, <-handled)
	fixture.RequireOnce(t, db, "billing", 1)

	failing, err := store.Failing(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Empty(t, failing)
}

// A7: two batches do not deadlock if they have different message IDs but the same idempotency keys in opposite order.
func TestA7_BatchesWithTheSameBusinessKeys(t *testing.T) {
	db, _ := fixture.OpenPostgresDSN(t)
	work := uow.New(uow.SQLX(db), dialect.Postgres)
	const keys = 500
	for round := range fixture.Size(5, 50) {
		var both sync.WaitGroup
		for side := range 2 {
			both.Go(func() {
				var batch []inbox.Key
				for i := range keys {
					key := i
					if side == 1 {
						key = keys - 1 - i
					}
					batch = append(batch, inbox.Key{Consumer: "billing", MessageID: fmt.Sprintf("%d-%d-%04d", round, side, i), IdempotencyKey: fmt.Sprintf("%d-%04d", round, key)})
				}

				assert.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
					_, err := inboxtest.Protocol(inboxstore.New(work)).TryBeginBatch(ctx, batch)
					return err
				}))
			})
		}

		both.Wait()
	}
}

// C1: logical replication leaves a sequence behind its table. Both the insert error and the startup warning name the
// cause and the remedy.
func TestC1_A14_SequenceBehindItsTable(t *testing.T) {
	for _, a := range []fixture.Driver{fixture.PQPrepared, fixture.PgxNative} {
		t.Run(a.Name, func(t *testing.T) {
			db, dsn := fixture.OpenPostgresDSN(t)
			_, err := db.Exec(`INSERT INTO outbox_messages (seq, topic, message_id, payload, metadata, due_at) SELECT n, 'moved', n, '', '{}', now() FROM generate_series(1, 100) AS n;
				INSERT INTO inbox_stored (seq, consumer, topic, message_id, payload, metadata, due_at) SELECT n, 'moved', 't', n, '', '{}', now() FROM generate_series(1, 100) AS n`)
			require.NoError(t, err)

			work := a.Open(t, dsn, 2).Work
			out := outboxstore.New(work)
			in := inboxstore.New(work)
			for _, send := range []func(id string) error{
				func(id string) error { _, err := out.AppendOwn(t.Context(), fixture.Entry(id, 1)); return err },
				func(id string) error {
					_, err := out.AppendOwn(t.Context(), fixture.Entry(id, 1), fixture.Entry(id, 2))
					return err
				},
				func(id string) error {
					_, err := in.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "c", Topic: "t", Message: message.NewMessage(id, nil)})
					return err
				},
			} {
				err := send(watermill.NewULID())
				require.ErrorContains(t, err, "sequence of")
				require.ErrorContains(t, err, "SELECT setval(")
			}

			warnings, err := backend.Of(work).Warnings(t.Context())
			require.NoError(t, err)
			require.Len(t, warnings, 2)

			for _, w := range warnings {
				require.Equal(t, "sequence", w.Check)
				_, err := db.Exec(w.Remedy[strings.Index(w.Remedy, "SELECT"):])
				require.NoError(t, err, w.Remedy)
			}

			_, err = out.AppendOwn(t.Context(), fixture.Entry("fixed", 1))
			require.NoError(t, err)
			warnings, err = backend.Of(work).Warnings(t.Context())
			require.NoError(t, err)
			require.Empty(t, warnings)
		})
	}
}

// A14: a correctly restarted sequence causes no warning, and a unique violation in a trigger is not
// blamed on the sequence.
func TestA14_SequenceThatIsRight(t *testing.T) {
	db, _ := fixture.OpenPostgresDSN(t)
	_, err := db.Exec(`INSERT INTO outbox_messages (seq, topic, message_id, payload, metadata, due_at) SELECT n, 'moved', n, '', '{}', now() FROM generate_series(1, 100) AS n;
		ALTER SEQUENCE outbox_messages_seq_seq RESTART WITH 101;
		CREATE TABLE audit (topic text PRIMARY KEY);
		CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO audit VALUES (NEW.topic); RETURN NEW; END';
		CREATE TRIGGER audit BEFORE INSERT ON outbox_messages FOR EACH ROW EXECUTE FUNCTION audit()`)
	require.NoError(t, err)

	work := uow.New(uow.SQLX(db), dialect.Postgres)
	warnings, err := backend.Of(work).Warnings(t.Context())
	require.NoError(t, err)
	require.Empty(t, warnings)

	out := outboxstore.New(work)
	_, err = out.AppendOwn(t.Context(), fixture.Entry("first", 1))
	require.NoError(t, err)
	_, err = out.AppendOwn(t.Context(), fixture.Entry("second", 2))
	require.ErrorContains(t, err, "audit_pkey")
	require.NotContains(t, err.Error(), "sequence")
}

// B6, C5: failures are counted and dead messages are stored even if the database's encoding cannot represent their
// errors and metadata.
func TestB6_C5_DatabaseInLatin1(t *testing.T) {
	admin := fixture.OpenPlain(t, servicetest.PostgresDSN(t))
	var name string
	require.NoError(t, admin.Get(&name, `SELECT current_database() || '_latin1'`))
	_, err := admin.Exec(`CREATE DATABASE ` + name + ` ENCODING 'LATIN1' LC_COLLATE 'C' LC_CTYPE 'C' TEMPLATE template0`)
	require.NoError(t, err)
	defer func() { require.NoError(t, testutil.DropPostgres(admin.DB, name)) }()

	dsn := fixture.WithPath(t, servicetest.PostgresDSN(t), "/"+name)
	db, err := sqlx.Open("postgres", dsn)
	require.NoError(t, err)
	defer db.Close()

	require.NoError(t, migrate.Up(t.Context(), db.DB, dialect.Postgres))
	_, err = db.Exec(`TRUNCATE inbox_stored, inbox_failures, outbox_messages`)
	require.NoError(t, err)
	work := fixture.PQPrepared.Open(t, dsn, 2).Work
	in := inboxstore.New(work)
	out := outboxstore.New(work)
	const text = "é Łukasz 😀 …"
	const kept = `é Łukasz 😀 …`

	attempts, err := inboxtest.Protocol(in).Fail(t.Context(), delivery.Failure{Consumer: "c", MessageID: "m", Topic: text, Error: text})
	require.NoError(t, err)
	require.Equal(t, 1, attempts)

	require.NoError(t, inboxtest.Protocol(in).Bury(t.Context(), inbox.Dead{Consumer: "c", MessageID: "m", Topic: text, Error: text, Metadata: map[string]string{"customer": kept}, Attempts: 1}))
	dead, err := in.ListDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Len(t, dead, 1)
	require.Equal(t, kept, dead[0].Envelope.Message.Metadata.Get("customer"))
	require.Contains(t, dead[0].LastError, `\u0141ukasz`)

	_, err = out.AppendOwn(t.Context(), fixture.Entry("", 1))
	require.NoError(t, err)
	claimed, err := out.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "o", Limit: 1, Lease: time.Minute})
	require.NoError(t, err)

	_, err = queuetest.Of(out).Reject(t.Context(), []storage.Rejection{{Lease: claimed[0].Lease, Error: text, Allowed: 1}})
	require.NoError(t, err)
	rows, err := out.List(t.Context(), outboxstore.Filter{State: outboxstore.Dead})
	require.NoError(t, err)
	require.Len(t, rows, 1)
	require.Contains(t, rows[0].LastError, `\u0141ukasz`)
}
