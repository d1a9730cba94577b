//go:build extended

package outbox_test

import (
	"context"
	stdsql "database/sql"
	"testing"
	"time"

	wmsql "github.com/ThreeDotsLabs/watermill-sql/v3/pkg/sql"
	"github.com/ThreeDotsLabs/watermill/components/forwarder"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// C8: the forwarder publishes new messages while an older write transaction is open. By contrast, Watermill's forwarder
// on watermill-sql reads only up to the oldest open transaction, so it stalls until that transaction ends.
func TestC8_BesideWatermillsForwarder(t *testing.T) {
	db := fixture.NewForWatermillSQL(t)
	ctx, cancel := context.WithCancel(t.Context())

	// Set up Watermill's forwarder as its documentation describes.
	source, err := wmsql.NewSubscriber(db.DB, wmsql.SubscriberConfig{
		SchemaAdapter: wmsql.DefaultPostgreSQLSchema{}, OffsetsAdapter: wmsql.DefaultPostgreSQLOffsetsAdapter{},
		InitializeSchema: true, PollInterval: 10 * time.Millisecond,
	}, nil)
	require.NoError(t, err)
	require.NoError(t, source.SubscribeInitialize("outbox"))
	stock := make(fake.Sink, 10)
	theirs, err := forwarder.NewForwarder(source, stock, nil, forwarder.Config{ForwarderTopic: "outbox"})
	require.NoError(t, err)
	running, err := testutil.Start(ctx, theirs)
	require.NoError(t, err)

	work := uow.New(uow.SQLX(db), dialect.Postgres)
	outbox := outboxstore.New(work)
	forwarded := make(fake.Sink, 10)
	ours, err := outboxstore.NewForwarder(outbox, forwarded, outboxstore.ForwarderConfig{})
	require.NoError(t, err)
	stopped := make(chan error, 1)
	go func() { stopped <- ours.Run(ctx) }()

	stage := func(id string) {
		require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
			tx, err := uow.Tx[*stdsql.Tx](ctx)
			require.NoError(t, err)
			into, err := wmsql.NewPublisher(tx, wmsql.PublisherConfig{SchemaAdapter: wmsql.DefaultPostgreSQLSchema{}}, nil)
			require.NoError(t, err)
			err = forwarder.NewPublisher(into, forwarder.PublisherConfig{ForwarderTopic: "outbox"}).Publish("orders", message.NewMessage(id, nil))
			require.NoError(t, err)
			return outbox.Publisher().Publish("orders", message.NewMessageWithContext(ctx, id, nil))
		}))
	}
	next := func(from fake.Sink) string { return testutil.Receive(t, "a forwarded message", from).UUID }
	stage("before")
	require.Equal(t, "before", next(stock))
	require.Equal(t, "before", next(forwarded))

	open, err := db.Begin()
	require.NoError(t, err)
	_, err = open.Exec(`INSERT INTO effects VALUES ('elsewhere', 'open')`)
	require.NoError(t, err)
	stage("during")
	require.Equal(t, "during", next(forwarded))
	require.Empty(t, stock, "Watermill's forwarder waits for the open transaction")
	require.NoError(t, open.Rollback())
	require.Equal(t, "during", next(stock))

	cancel()
	require.NoError(t, theirs.Close()) // also closes source
	require.NoError(t, running.Wait())
	require.NoError(t, <-stopped)
}
