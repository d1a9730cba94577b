package operator_test

import (
	"context"
	"database/sql"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// observedBeginner calls afterBegin whenever a transaction has begun.
type observedBeginner struct {
	uow.Beginner
	afterBegin func()
}

func (b *observedBeginner) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	conn, err := b.Beginner.Begin(ctx, opts)
	b.afterBegin()
	return conn, err
}

// A replay whose transaction rolls back must leave the message dead. Otherwise the message would be lost.
func TestB10_CanceledReplayChangesNothing(t *testing.T) {
	commands := map[string]func(context.Context, *inboxstore.Store, int64) (inboxstore.Changed, error){
		"EditDead": func(ctx context.Context, store *inboxstore.Store, seq int64) (inboxstore.Changed, error) {
			return store.EditDead(ctx, seq, inbox.Edit{Payload: []byte("corrected"), By: "ann"})
		},
		"ReplayDead": func(ctx context.Context, store *inboxstore.Store, seq int64) (inboxstore.Changed, error) {
			return store.ReplayDead(ctx, seq)
		},
	}

	for name, command := range commands {
		t.Run(name, func(t *testing.T) {
			beginner := &observedBeginner{Beginner: uow.SQL(testdb.New(t).DB), afterBegin: func() {}}
			store := inboxstore.New(uow.New(beginner, dialect.SQLite))

			dead := inbox.Dead{Consumer: "billing", MessageID: "m", Payload: []byte("original"), Error: "no rate"}
			require.NoError(t, inboxtest.Protocol(store).Bury(t.Context(), dead))
			_, err := inboxtest.Protocol(store).Fail(t.Context(), delivery.Failure{Consumer: "billing", MessageID: "m", Error: "no rate"})
			require.NoError(t, err)

			before, err := store.ListDead(t.Context(), inboxstore.DeadFilter{})
			require.NoError(t, err)
			require.Len(t, before, 1)
			seq := before[0].Seq

			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			beginner.afterBegin = cancel
			changed, err := command(ctx, store, seq)
			require.ErrorIs(t, err, context.Canceled)

			after, err := store.ReadDead(t.Context(), seq)
			require.NoError(t, err)
			require.Equal(t, "original", string(after.Envelope.Message.Payload))
			require.Equal(t, inboxstore.Changed{Asked: 1}, changed)

			failing, err := store.Failing(t.Context(), inboxstore.DeadFilter{})
			require.NoError(t, err)
			require.Len(t, failing, 1, "the failure count must stay")

			found, err := store.Find(t.Context(), inbox.Lookup{MessageID: "m"})
			require.NoError(t, err)
			require.Len(t, found, 1, "no original must be saved")
			require.Equal(t, inbox.StateDead, found[0].State)
		})
	}
}
