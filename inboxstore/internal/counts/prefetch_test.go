package counts_test

import (
	"context"
	"database/sql"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// omittingBeginner leaves the first queue out of the statement that counts several queues, as MySQL does if that queue
// has too many rows. That statement must be the only query of the first transaction.
type omittingBeginner struct {
	uow.Beginner
	beforeSecondTx func()
	transactions   int
}

func (b *omittingBeginner) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	b.transactions++
	if b.transactions == 2 {
		b.beforeSecondTx()
	}

	conn, err := b.Beginner.Begin(ctx, opts)
	if err != nil {
		return nil, err
	}
	if b.transactions == 1 {
		return omittingConn{conn}, nil
	}
	return conn, nil
}

// omittingConn omits the first row of each result.
type omittingConn struct{ uow.Conn }

func (c omittingConn) Query(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	rows, err := c.Conn.Query(ctx, query, args...)
	if err != nil {
		return nil, err
	}

	rows.Next()
	return rows, nil
}

// A replay moves a dead row to the retry queue. If the main queue is counted after the replay, a count of the retry queue
// from before it would miss the message too.
func TestF9_ReplayIsCountedIfTheMainQueueIsCountedSeparately(t *testing.T) {
	in := inboxfixture.New(t)
	in.Bury(inboxfixture.Message{ID: "m"})
	replay := func() {
		_, err := in.Store.ReplayAllDead(t.Context(), inboxstore.DeadFilter{Consumer: inboxfixture.Consumer})
		require.NoError(t, err)
	}
	beginner := &omittingBeginner{Beginner: uow.SQL(in.DB.DB), beforeSecondTx: replay}
	store := inboxstore.New(uow.New(beginner, dialect.SQLite))

	got, err := store.StoredByConsumer(t.Context(), inboxfixture.Consumer)

	require.NoError(t, err)
	require.Equal(t, inboxstore.Stored{Waiting: 1}, got[inboxfixture.Consumer])
}
