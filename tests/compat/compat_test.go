//go:build extended

// Package compat tests that this release can open the data of earlier releases. The databases in testdata were written
// by those releases (see tests/internal/compat/fill) and are listed in tests/compat/README.md.
package compat

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/jmoiron/sqlx"
	_ "github.com/lib/pq"
	"github.com/stretchr/testify/require"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

// seen records messages in arrival order.
type seen struct{ fake.Publisher }

// require waits for the given messages and checks that each arrived once, unchanged and in order.
func (s *seen) require(t *testing.T, want ...string) {
	t.Helper()

	slices.Sort(want)
	testutil.EventuallyNoError(t, "the messages", func() error {
		if got := s.IDs(); len(got) < len(want) {
			return fmt.Errorf("lost=%d: got %q, want %q", len(want)-len(got), got, want)
		}
		return nil
	})
	require.Equal(t, want, slices.Sorted(slices.Values(s.IDs())))

	inOrder := slices.DeleteFunc(s.IDs(), func(id string) bool { return !strings.Contains(id, "in order") })
	require.True(t, slices.IsSorted(inOrder), "%q", inOrder)

	for _, msg := range s.Messages() {
		require.Equal(t, "payload of "+msg.UUID+"\x00\xff", string(msg.Payload))
		require.Equal(t, "Łukasz 😀", msg.Metadata.Get("customer"))
	}
}

// D3: the current release migrates a database of every earlier format and resumes its work. Finished messages are not
// repeated. All others are handled or published once, in order.
func TestD3_DatabasesOfEarlierReleases(t *testing.T) {
	files, err := filepath.Glob("testdata/*.sql")
	require.NoError(t, err)
	require.NotEmpty(t, files)

	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			text, err := os.ReadFile(file)
			require.NoError(t, err)

			driver := "sqlite"
			dsn := "file:" + filepath.Join(t.TempDir(), "old.db") + "?_txlock=immediate&_pragma=busy_timeout(60000)&_pragma=journal_mode(WAL)"
			d := dialect.SQLite
			if strings.Contains(file, "postgres") {
				driver = "postgres"
				dsn = servicetest.PostgresDSN(t)
				d = dialect.Postgres
			}

			db, err := sqlx.Open(driver, dsn)
			require.NoError(t, err)
			defer func() { require.NoError(t, db.Close()) }()

			_, err = db.Exec(string(text))
			require.NoError(t, err)
			upgrade(t, db.DB, d)
			requireOpens(t, uow.New(uow.SQLX(db), d))
		})
	}
}

// upgrade migrates a database, whose tables are small enough for Up to build every index.
func upgrade(t *testing.T, db *sql.DB, d dialect.Dialect) {
	require.NoError(t, migrate.Up(t.Context(), db, d))
	missing, err := migrate.MissingIndexes(t.Context(), db, d)
	require.NoError(t, err)
	require.Empty(t, missing)
}

func requireOpens(t *testing.T, work *uow.UnitOfWork) {
	in := inboxstore.New(work)
	out := outboxstore.New(work)
	handled := &seen{}
	published := &seen{}
	r, err := router.New(router.Config{UnitOfWork: work, Inbox: in, Outbox: out, Publisher: published}, nil)
	require.NoError(t, err)

	broker := gochannel.NewGoChannel(gochannel.Config{Persistent: true}, nil)
	defer broker.Close()

	r.AddConsumerHandler("billing", "orders", struct{ message.Subscriber }{broker}, func(msg *message.Message) error { return handled.Publish("", msg) })
	deliver := func(id string) {
		msg := message.NewMessage(id, []byte("payload of "+id+"\x00\xff"))
		msg.Metadata.Set("customer", "Łukasz 😀")
		require.NoError(t, broker.Publish("orders", msg))
	}

	for _, id := range []string{"handled", "handled with a key", "accepted, handled", "accepted", "leased", "failed", "new"} {
		deliver(id)
	}

	stop := testutil.Run(t, r)

	first := []string{
		"leased", "failed", "new", // delivered by the broker
		"accepted, leased", "accepted", "accepted, delayed", "accepted in order 1", "accepted in order 2", "accepted in order 3",
	}

	sent := []string{"leased", "due", "delayed", "in order 1", "in order 2", "in order 3"}
	handled.require(t, slices.Clone(first)...)
	published.require(t, slices.Clone(sent)...)

	dead, err := in.ReplayAllDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Equal(t, 1, dead.Changed)

	dead, err = out.RequeueAll(t.Context(), outboxstore.Filter{State: outboxstore.Dead})
	require.NoError(t, err)
	require.Equal(t, 1, dead.Changed)

	handled.require(t, append(first, "dead")...)
	published.require(t, append(sent, "dead")...)

	// Idempotency keys survive the upgrade too.
	results, err := in.AcceptOwn(context.WithoutCancel(t.Context()), inboxstore.Envelope{Consumer: "billing",
		Topic: "orders", Message: message.NewMessage("another id", nil), Tenant: "acme", IdempotencyKey: "order 7"})
	require.NoError(t, err)
	require.NotEqual(t, inboxstore.Accepted, results[0].Outcome)

	stop()
}
