//go:build extended

package inbox_test

import (
	"testing"
	"time"

	wmsql "github.com/ThreeDotsLabs/watermill-sql/v3/pkg/sql"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/router"
)

// The subscriber reads the messages together, so the first one's inbox row is still uncommitted when the others arrive.
func TestConflictInAJoinedTransactionBecomesDead(t *testing.T) {
	t.Parallel()

	s := newJoinedSite(t, time.Minute)
	publisher, err := wmsql.NewPublisher(s.db, wmsql.PublisherConfig{
		SchemaAdapter: wmsql.DefaultPostgreSQLSchema{}, AutoInitializeSchema: true,
	}, nil)
	require.NoError(t, err)
	require.NoError(t, publisher.Publish("orders",
		message.NewMessage("17", []byte(`"placed"`)),
		message.NewMessage("17", []byte(`"paid"`)),
		message.NewMessage("17", []byte(`"placed"`))))

	handled := make(chan string, 10)
	s.run(t, router.Config{}, func(r *router.Router, joining message.Subscriber) {
		r.AddConsumerHandler("joined", "orders", joining, func(msg *message.Message) error {
			handled <- string(msg.Payload)
			return nil
		})
	})
	s.awaitOffset(t, 3)

	require.Equal(t, `"placed"`, <-handled)
	require.Empty(t, handled)

	var dead []string
	require.NoError(t, s.db.Select(&dead, `SELECT payload FROM inbox_stored WHERE state = 'dead'`))
	require.Equal(t, []string{`"paid"`}, dead)
}
