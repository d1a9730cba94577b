//go:build extended

package control_test

import (
	"context"
	"database/sql"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// beginObserver calls observe before each transaction.
type beginObserver struct {
	uow.Beginner
	observe func()
}

func (b beginObserver) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	b.observe()
	return b.Beginner.Begin(ctx, opts)
}

// If the first page committed first, a subscriber could claim the second message before it is dead.
func TestB7_GiveUpOfSeveralPagesUnblocksNoneOfItsMessages(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newBulkFixture(t, s)
		for _, id := range []string{"first", "second"} {
			f.postpone(inbox.Key{Consumer: "billing", MessageID: id}, "account", rowformat.Origin{})
		}

		seqs := f.seqs()
		for unused := range int64(inboxstore.MaxPage - 1) { // the first page ends between the two messages
			seqs = append(seqs, -1-unused)
		}

		var dead [][]string
		observe := func() {
			dead = append(dead, f.lines("SELECT message_id FROM inbox_stored WHERE state = 'dead' ORDER BY message_id"))
		}
		store := inboxstore.New(uow.New(beginObserver{uow.SQL(s.db), observe}, s.work.Dialect()))

		changed, err := store.GiveUp(t.Context(), seqs...)
		require.NoError(t, err)
		require.Equal(t, 2, changed.Changed)

		observe()
		require.Equal(t, [][]string{nil, {"second"}, {"first", "second"}}, slices.CompactFunc(dead, slices.Equal))
	})
}
