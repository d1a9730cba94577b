//go:build extended

package inbox_test

import (
	"context"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// paymentProducer passes one payment to AcceptOwn, through a proxy that can cut its connection.
type paymentProducer struct {
	t      *testing.T
	direct *sqlx.DB // bypasses the proxy
	proxy  *commitProxy
	store  *inboxstore.Store
}

// acceptReply holds the return values of AcceptOwn.
type acceptReply struct {
	results []inboxstore.Result
	err     error
}

// withPaymentProducer runs test with each driver, because they handle a broken connection and a
// canceled context differently. For example, database/sql repeats a statement outside a transaction.
func withPaymentProducer(t *testing.T, test func(*testing.T, paymentProducer)) {
	t.Parallel()
	for _, driver := range []fixture.Driver{fixture.PQPrepared, fixture.PgxStdlib, fixture.PgxNative} {
		t.Run(driver.Name, func(t *testing.T) {
			const connections = 2
			direct, dsn := fixture.OpenPostgresDSN(t)
			proxy, proxyDSN := newCommitProxy(t, dsn, direct.DB)
			pool := driver.Open(t, proxyDSN, connections)

			test(t, paymentProducer{t: t, direct: direct, proxy: proxy, store: inboxstore.New(pool.Work)})
		})
	}
}

func paymentEnvelope() inboxstore.Envelope {
	msg := message.NewMessage("payment-1", []byte("10 EUR"))
	return inboxstore.Envelope{Consumer: "billing", Message: msg}
}

func (p paymentProducer) accept(ctx context.Context) acceptReply {
	results, err := p.store.AcceptOwn(ctx, paymentEnvelope())
	return acceptReply{results: results, err: err}
}

// cancelWhileBlocked calls AcceptOwn, and cancels its context once the call waits for a lock.
func (p paymentProducer) cancelWhileBlocked() <-chan acceptReply {
	ctx, cancel := context.WithCancel(p.t.Context())
	defer cancel()

	reply := make(chan acceptReply, 1)
	go func() { reply <- p.accept(ctx) }()
	p.awaitBlockedSessions(1)
	return reply
}

func (p paymentProducer) awaitBlockedSessions(want int) {
	const query = `SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'`
	require.EventuallyWithT(p.t, func(t *assert.CollectT) {
		var blocked int
		require.NoError(t, p.direct.Get(&blocked, query))
		require.Equal(t, want, blocked)
	}, time.Minute, 5*time.Millisecond)
}

// requireOutcome requires that the call has succeeded, and that the payment is stored once.
func (p paymentProducer) requireOutcome(reply acceptReply, want inboxstore.Outcome) {
	p.t.Helper()
	require.NoError(p.t, reply.err)
	require.Len(p.t, reply.results, 1)
	require.Equal(p.t, want, reply.results[0].Outcome)
	require.False(p.t, reply.results[0].Conflict)
	fixture.RequireRows(p.t, p.direct, "inbox_stored", 1)
}

// AcceptOwn must not repeat the transaction. It would find its own row, and report a new message as a duplicate.
func TestB1_B2_AcceptOwnReportsALostReplyToItsCommit(t *testing.T) {
	withPaymentProducer(t, func(t *testing.T, p paymentProducer) {
		p.proxy.next.Store(int32(during))

		reply := p.accept(t.Context())

		require.Empty(t, reply.results)
		require.ErrorIs(t, reply.err, uow.ErrOutcomeUnknown)
		p.requireOutcome(p.accept(t.Context()), inboxstore.AlreadyAccepted)
	})
}

// The session ends before COMMIT reaches the server, so AcceptOwn must not report the message as stored.
func TestB1_B2_AcceptOwnReportsALostCommit(t *testing.T) {
	withPaymentProducer(t, func(t *testing.T, p paymentProducer) {
		p.proxy.next.Store(int32(before))

		reply := p.accept(t.Context())

		// The client sees either the closed connection or the server's notice of the termination.
		var failure *uow.OpError
		require.ErrorAs(t, reply.err, &failure)
		require.Equal(t, "commit", failure.Op)
		require.Empty(t, reply.results)
		p.requireOutcome(p.accept(t.Context()), inboxstore.Accepted)
	})
}

func TestB1_B2_AcceptOwnCanceledBeforeTheCallStoresNothing(t *testing.T) {
	withPaymentProducer(t, func(t *testing.T, p paymentProducer) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()

		reply := p.accept(ctx)

		require.Empty(t, reply.results)
		require.ErrorIs(t, reply.err, context.Canceled)
		p.requireOutcome(p.accept(t.Context()), inboxstore.Accepted)
	})
}

// The server can finish a statement that its client has abandoned. That statement must not commit.
func TestB1_B2_AcceptOwnCanceledDuringTheInsertStoresNothing(t *testing.T) {
	withPaymentProducer(t, func(t *testing.T, p paymentProducer) {
		// An uncommitted copy of the payment blocks the insert.
		blocker, err := p.direct.BeginTx(t.Context(), nil)
		require.NoError(t, err)
		directStore := inboxstore.New(uow.New(uow.SQL(p.direct.DB), dialect.Postgres))
		_, err = directStore.AcceptTx(t.Context(), blocker, paymentEnvelope())
		require.NoError(t, err)

		reply := <-p.cancelWhileBlocked()
		require.NoError(t, blocker.Rollback())
		p.awaitBlockedSessions(0)

		require.Empty(t, reply.results)
		require.ErrorIs(t, reply.err, context.Canceled)
		p.requireOutcome(p.accept(t.Context()), inboxstore.Accepted)
	})
}

// Once COMMIT is sent, AcceptOwn waits for the reply. An error would hide that the message is stored.
func TestB1_B2_AcceptOwnCanceledDuringTheCommitSucceeds(t *testing.T) {
	withPaymentProducer(t, func(t *testing.T, p paymentProducer) {
		// A deferred trigger runs during COMMIT. This one waits for the blocker's lock.
		_, err := p.direct.Exec(`
			CREATE FUNCTION wait_for_blocker() RETURNS trigger LANGUAGE plpgsql SET lock_timeout = 0 AS
				'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN NULL; END';
			CREATE CONSTRAINT TRIGGER wait_for_blocker AFTER INSERT ON inbox_stored
				DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION wait_for_blocker()`)
		require.NoError(t, err)
		blocker, err := p.direct.BeginTx(t.Context(), nil)
		require.NoError(t, err)
		_, err = blocker.Exec(`SELECT pg_advisory_xact_lock(1)`)
		require.NoError(t, err)

		reply := p.cancelWhileBlocked()
		require.NoError(t, blocker.Rollback())

		p.requireOutcome(<-reply, inboxstore.Accepted)
	})
}
