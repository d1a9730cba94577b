package router_test

import (
	"database/sql"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestA25_NotReadyWhileEveryClaimFails(t *testing.T) {
	testutil.Extended(t)

	for table, queue := range map[string]string{"outbox_messages": "the outbox", "inbox_stored": `consumer "jobs"`} {
		t.Run(table, func(t *testing.T) {
			t.Parallel()
			ctx := t.Context()

			db, err := sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "app.db")+"?_txlock=immediate&_pragma=busy_timeout(60000)&_pragma=journal_mode(WAL)")
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, db.Close()) })
			require.NoError(t, migrate.Up(ctx, db, dialect.SQLite))

			work := uow.New(uow.SQL(db), dialect.SQLite)
			inbox := inboxstore.New(work)
			outbox := outboxstore.New(work)
			jobs, err := inboxstore.NewSubscriber(inbox, inboxstore.SubscriberConfig{})
			require.NoError(t, err)

			r, err := router.New(router.Config{Inbox: inbox, Outbox: outbox, Publisher: &fake.Publisher{}}, nil)
			require.NoError(t, err)
			r.AddConsumerHandler("jobs", "jobs", jobs, func(*message.Message) error { return nil })
			testutil.Run(t, r)
			require.NoError(t, r.Ready(ctx))

			_, err = db.ExecContext(ctx, fmt.Sprintf("CREATE TRIGGER broken BEFORE UPDATE ON %s BEGIN SELECT RAISE(ABORT, 'planned'); END", table))
			require.NoError(t, err)
			envelope := outboxstore.Envelope{Topic: "jobs", Message: message.NewMessage("m1", nil)}
			_, err = outbox.AppendOwn(ctx, envelope)
			require.NoError(t, err)
			_, err = inbox.AcceptOwn(ctx, inboxstore.Envelope{Consumer: "jobs", Envelope: envelope})
			require.NoError(t, err)

			testutil.Eventually(t, "a failed readiness check", func() bool { return r.Ready(ctx) != nil }, testutil.Within(time.Minute))
			require.ErrorContains(t, r.Ready(ctx), "claims of "+queue+" have failed")
			require.Equal(t, "the database is unavailable\n", getHealth(r, readyWithoutBroker).Body.String())
			require.NoError(t, r.Live())

			_, err = db.ExecContext(ctx, "DROP TRIGGER broken")
			require.NoError(t, err)
			testutil.Eventually(t, "readiness", func() bool { return r.Ready(ctx) == nil }, testutil.Within(time.Minute))
		})
	}
}
