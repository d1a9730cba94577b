//go:build extended

package cli_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// B7: the CLI lists and replays a dead message while the service runs, and the message is handled once.
func TestB7_CLIReplaysADeadLetter(t *testing.T) {
	t.Parallel()

	tool := buildCLI(t)
	for name, open := range map[string]func(t *testing.T) (*sqlx.DB, dialect.Dialect, string){
		"postgres": func(t *testing.T) (*sqlx.DB, dialect.Dialect, string) {
			dsn := servicetest.PostgresDSN(t)
			return fixture.OpenPlain(t, dsn), dialect.Postgres, dsn
		},
		"sqlite": func(t *testing.T) (*sqlx.DB, dialect.Dialect, string) {
			file := filepath.Join(t.TempDir(), "test.db")
			db, err := sqlx.Open("sqlite", "file:"+file+"?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)")
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, db.Close()) })
			return db, dialect.SQLite, file
		},
	} {
		t.Run(name, func(t *testing.T) {
			db, d, dsn := open(t)
			tool := tool.on(dsn)
			code, _, stderr := tool.run(t, "migrate", "up")
			require.Zero(t, code, stderr)
			_, err := db.Exec(`CREATE TABLE effects (consumer text NOT NULL, message_id text NOT NULL)`)
			require.NoError(t, err)
			replayDeadLetter(t, tool, db, d)
		})
	}
}

func replayDeadLetter(t *testing.T, tool cli, db *sqlx.DB, d dialect.Dialect) {
	const consumer = "billing"
	broker := gochannel.NewGoChannel(gochannel.Config{Persistent: true}, nil)
	work := uow.New(uow.SQLX(db), d)
	var fixed atomic.Bool
	r, err := router.New(router.Config{
		UnitOfWork: work, Inbox: inboxstore.New(work), EnableInbox: router.On, Retry: router.Retry{Tries: 1, MaxAttempts: 1},
	}, nil)
	require.NoError(t, err)
	r.AddConsumerHandler(consumer, "orders", broker, func(msg *message.Message) error {
		if !fixed.Load() {
			return errors.New("the rate is missing")
		}
		return fixture.Effect(msg, consumer)
	})
	stop := testutil.Run(t, r)
	require.NoError(t, broker.Publish("orders", fixture.Delivery(t.Context(), 0)))

	type list struct {
		Messages []struct {
			Seq       int64
			MessageID string `json:"message_id"`
			LastError string `json:"last_error"`
		}
	}
	var dead list
	testutil.EventuallyEqual(t, "the dead message in the list", 1, func() int {
		tool.json(t, &dead, "inbox", "list", "--consumer", consumer, "--error", "rate is missing")
		return len(dead.Messages)
	}, testutil.Every(200*time.Millisecond))
	require.Equal(t, fixture.ID(0), dead.Messages[0].MessageID)
	var stats struct {
		Inbox []struct {
			Consumer string
			Dead     int
		}
	}
	tool.json(t, &stats, "stats")
	require.Len(t, stats.Inbox, 1)
	require.Equal(t, consumer, stats.Inbox[0].Consumer)
	require.Equal(t, 1, stats.Inbox[0].Dead)

	code, _, stderr := tool.run(t, "inbox", "replay", fmt.Sprint(dead.Messages[0].Seq))
	require.Equal(t, 2, code, "without a terminal it wants --yes: %s", stderr)

	code, _, stderr = tool.run(t, "inbox", "retry", "--yes", fmt.Sprint(dead.Messages[0].Seq), "9999")
	require.Equal(t, 1, code)
	require.Equal(t, fmt.Sprintf("Message %d is dead, not retrying; nothing was retried.\nMessage 9999 was not found.\n", dead.Messages[0].Seq), stderr)

	fixed.Store(true)
	var changed struct{ Asked, Changed int }
	tool.json(t, &changed, "inbox", "replay", "--yes", fmt.Sprint(dead.Messages[0].Seq))
	require.Equal(t, 1, changed.Changed)
	testutil.EventuallyEqual(t, "the effect of the replayed message", 1, func() int {
		return fixture.Effects(t, db, consumer)
	})
	dead = list{}
	tool.json(t, &dead, "inbox", "list")
	require.Empty(t, dead.Messages)

	stop()
	require.NoError(t, broker.Close())
	fixture.RequireOnce(t, db, consumer, 1)
}
