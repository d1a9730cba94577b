//go:build extended

package search_test

import (
	"context"
	"database/sql"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/operator/search"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestE13_StatementsReturnTheRequestedMessages(t *testing.T) { onEveryDatabase(t, checkStatements) }

func TestE13_StatementsWithCustomNamesAndOtherDrivers(t *testing.T) {
	testutil.Extended(t)

	// Without mysqluow, the MySQL driver prepares statements instead of interpolating their arguments.
	for engine, driver := range map[string]string{"sqlite": "sqlite", "postgres": "postgres", "mariadb": "mysql"} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			dsn := harness.NewDSN(t, engine)
			conns, err := sql.Open(driver, dsn)
			require.NoError(t, err)
			db := harness.Wrap(t, engine, dsn, conns)
			db.Dialect = db.Dialect.WithNames(dialect.Names{Inbox: "shop_inbox", Stored: "shop_stored", Outbox: "shop_outbox"})
			db.Migrate(t)
			onBothBoxes(t, db, checkStatements)
		})
	}
}

func checkStatements(t *testing.T, b *box) {
	const count = 600 // more than two batches
	b.fill(fill{count: count})
	checkReader(t, b, count)
	checkByteLimit(t, b)
	checkNewest(t, b, count)
}

func checkReader(t *testing.T, b *box, count int) {
	const payload, metadata = "\x00\xff'\\", `{"name":"Zoë 🎁"}`
	b.setPayload(7, payload)
	b.setMetadata(7, metadata)

	seqs := []int64{1, math.MaxInt64} // missing
	for i := range count {
		seqs = append(seqs, seqBase+int64(i*7%count+1))
	}

	var got []int64
	for m, err := range search.NewReader(uow.New(b.Beginner, b.Dialect), storage.Box(b.name)).Messages(t.Context(), seqs) {
		require.NoError(t, err)
		got = append(got, m.Seq)

		fields := []string{m.Topic, m.MessageID, m.State, m.LastError, m.Metadata, string(m.Payload)}
		switch m.Seq {
		case 1, math.MaxInt64:
			require.Empty(t, m.Queue+strings.Join(fields, ""))
		case seqBase + 7:
			require.Equal(t, []string{"orders", "m7", "dead", "declined", metadata, payload}, fields)
		default:
			require.JSONEq(t, `{"order":0}`, string(m.Payload))
		}
	}

	require.Equal(t, seqs, got)
}

func checkByteLimit(t *testing.T, b *box) {
	for _, number := range []int{1, 2, 3} { // 20 bytes each, but fewer characters
		b.setPayload(number, "\x00ééééx")
		b.setMetadata(number, `{"a":"é"}`)
	}

	const missing = 1
	seqs := []int64{seqBase + 3, missing, seqBase + 1, seqBase + 2}
	for limit, want := range map[int]int{1: 1, 20: 1, 21: 3, 40: 3, 41: 4, 1000: 4} {
		var got []int64
		b.statement("read_"+b.name+"_contents", []any{sqlrun.JSON(seqs), len(seqs), limit}, func(scan sqlrun.Scan) error {
			var seq int64
			var other any
			err := scan(&seq, &other, &other, &other, &other, &other, &other, &other)
			got = append(got, seq)
			return err
		})

		require.ElementsMatch(t, seqs[:want], got, "limit of %d bytes", limit)
	}
}

func checkNewest(t *testing.T, b *box, count int) {
	newest := func(before int64) (numbers []int, states []string) {
		b.statement("list_"+b.name+"_newest", []any{before, 3}, func(scan sqlrun.Scan) error {
			var seq, at int64
			var state string
			var other any
			require.NoError(t, scan(&seq, &other, &other, &other, &state, &other, &other, &at, new(sql.NullInt64), new(bool), &other))
			require.WithinDuration(t, time.Now().Add(-time.Hour), time.UnixMicro(at), 30*time.Minute)
			numbers = append(numbers, int(seq-seqBase))
			states = append(states, state)
			return nil
		})

		return numbers, states
	}

	numbers, _ := newest(math.MaxInt64)
	require.Equal(t, []int{count, count - 1, count - 2}, numbers)

	want := []string{"dead", "dead"}
	if b.name == "inbox" {
		b.exec("INSERT INTO inbox_messages (consumer, message_id, state) VALUES ('billing', 'm2', 'p')")
		want[0] = "processed"
	}

	numbers, states := newest(seqBase + 3)
	require.Equal(t, []int{2, 1}, numbers)
	require.Equal(t, want, states)
}

// statement runs a statement of search.sql.
func (b *box) statement(name string, args []any, row func(sqlrun.Scan) error) {
	db := sqlrun.New(uow.New(b.Beginner, b.Dialect), "search.sql")
	require.NoError(b.t, db.InReadTx(b.t.Context(), func(ctx context.Context) error { return db.Each(ctx, name, args, row) }))
}
