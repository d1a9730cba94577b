package messages

import (
	"bytes"
	"context"
	"database/sql"
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/operator"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// observedDB is a SQLite database that counts its transactions.
type observedDB struct {
	uow.Beginner
	db *database.DB

	transactions int
	beforeWrite  func() // if set, called before each transaction that can write
}

func (o *observedDB) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	o.transactions++
	if !opts.ReadOnly && o.beforeWrite != nil {
		o.beforeWrite()
	}
	return o.Beginner.Begin(ctx, opts)
}

// withFailedMessages stores the inbox messages 1 to n, which have failed and have the given stored state.
func withFailedMessages(t *testing.T, n int, state string) *observedDB {
	pool, err := sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "test.db")+"?_txlock=immediate&_pragma=busy_timeout(60000)")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, pool.Close()) })
	require.NoError(t, migrate.Up(t.Context(), pool, dialect.SQLite))

	o := &observedDB{Beginner: uow.SQL(pool)}
	o.db = &database.DB{DB: pool, Inbox: inboxstore.New(uow.New(o, dialect.SQLite))}

	o.exec(t, fmt.Sprintf(`WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < %d)
		INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata, state, rejections, last_error, finished_at)
		SELECT 'billing', 'orders', 'm-' || i, x'', '{}', '%s', 1, 'failed', iif('%[2]s' = 'dead', 1, NULL) FROM n`, n, state))

	return o
}

func (o *observedDB) exec(t *testing.T, statement string) {
	_, err := o.db.Exec(statement)
	require.NoError(t, err)
}

// run applies an action to the messages seqs, or to all messages if seqs is empty.
func (o *observedDB) run(ctx context.Context, action operator.Action, seqs ...int64) (stdout, stderr string, err error) {
	change := operation{
		order:        operator.Order{Box: inboxBox.open(o.db), Action: action, Seqs: seqs},
		promptFormat: "change %s",
		participle:   "changed",
	}

	var out, notes bytes.Buffer
	var noSearch *searcher
	app := &cli.App{Stdout: &out, Stderr: &notes, Yes: true, Getenv: func(string) string { return "" }}
	err = runOperation(ctx, app, o.db, &cobra.Command{Use: "change"}, change, noSearch)
	return out.String(), notes.String(), err
}

func TestB7_InterruptedCommandReportsItsCountAndCanBeRepeated(t *testing.T) {
	o := withFailedMessages(t, 2500, "dead")
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	o.beforeWrite = interrupt

	stdout, stderr, err := o.run(ctx, operator.Replay)
	require.ErrorIs(t, err, context.Canceled)
	require.Equal(t, "1000 of 2500 messages changed\n", stdout, "the current page finishes")
	require.Contains(t, stderr, "run the command again")
	require.Contains(t, stderr, "count=1000")

	stdout, _, err = o.run(t.Context(), operator.Replay)
	require.NoError(t, err)
	require.Equal(t, "1500 of 1500 messages changed\n", stdout)
}

func TestB7_CommandEndsIfReplayedMessagesDieAgain(t *testing.T) {
	o := withFailedMessages(t, 2500, "dead")
	o.beforeWrite = func() {
		o.exec(t, `UPDATE inbox_stored SET state = 'dead', finished_at = 1 WHERE state = 'accepted'; DELETE FROM inbox_messages`)
	}

	stdout, _, err := o.run(t.Context(), operator.Replay)

	require.NoError(t, err)
	require.Equal(t, "2500 of 2500 messages changed\n", stdout)
}

func TestB7_CommandReadsRowsByThePage(t *testing.T) {
	numbers := make([]int64, 3000)
	for i := range numbers {
		numbers[i] = int64(i + 1)
	}

	for name, seqs := range map[string][]int64{"by filter": nil, "by number": numbers} {
		t.Run(name, func(t *testing.T) {
			o := withFailedMessages(t, len(numbers), "dead")
			o.exec(t, `CREATE TRIGGER stays BEFORE DELETE ON inbox_stored WHEN old.seq % 1000 = 0 BEGIN SELECT RAISE(IGNORE); END`)

			stdout, stderr, err := o.run(t.Context(), operator.Discard, seqs...)

			require.NoError(t, err)
			require.Equal(t, "2997 of 3000 messages changed\n", stdout)
			require.Contains(t, stderr, "Message 3000 is still dead")

			// Each of the three pages is listed, changed and listed again, and the status of its unchanged row takes three reads.
			const perPage = 6
			const endOfList = 1
			require.LessOrEqual(t, o.transactions, 3*perPage+endOfList)
		})
	}
}

func TestB7_GiveUpStartsWithTheLastPage(t *testing.T) {
	o := withFailedMessages(t, 2500, "accepted")

	var highestWaiting []int64
	o.beforeWrite = func() {
		var seq int64
		require.NoError(t, o.db.QueryRow(`SELECT coalesce(max(seq), 0) FROM inbox_stored WHERE state = 'accepted'`).Scan(&seq))
		if seq > 0 {
			highestWaiting = append(highestWaiting, seq)
		}
	}

	stdout, _, err := o.run(t.Context(), operator.GiveUp)

	require.NoError(t, err)
	require.Equal(t, "2500 of 2500 messages changed\n", stdout)
	require.Equal(t, []int64{2500, 2000, 1000}, slices.Compact(highestWaiting))
}
