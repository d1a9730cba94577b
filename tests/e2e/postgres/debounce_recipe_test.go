//go:build extended

package postgres_test

import (
	"context"
	"database/sql"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

// The schema and the next two functions are quoted in docs/scheduling-recipes.md#debouncing.
const debounceSchema = `
CREATE TABLE pending_reindexes (product text PRIMARY KEY, message_id text NOT NULL);
`

func scheduleReindex(ctx context.Context, db *sql.DB, events message.Publisher, product string) error {
	msg := message.NewMessageWithContext(ctx, watermill.NewULID(), []byte(product))
	outboxstore.SetDueAt(msg, time.Now().Add(30*time.Second))
	if _, err := db.ExecContext(ctx, `INSERT INTO pending_reindexes VALUES ($1, $2)
		ON CONFLICT (product) DO UPDATE SET message_id = $2`, product, msg.UUID); err != nil {
		return err
	}
	return events.Publish("reindex_due", msg)
}

func addReindexer(r *router.Router, subscriber message.Subscriber, db *sql.DB, reindex func(context.Context, string) error) {
	r.AddConsumerHandler("reindexer", "reindex_due", subscriber, func(msg *message.Message) error {
		// The row stays locked until the commit, so a newer change cannot overtake this run.
		var product string
		err := db.QueryRowContext(msg.Context(), `DELETE FROM pending_reindexes
			WHERE product = $1 AND message_id = $2 RETURNING product`, string(msg.Payload), msg.UUID).Scan(&product)
		if errors.Is(err, sql.ErrNoRows) {
			return nil // a newer change replaced this message
		} else if err != nil {
			return err
		}

		return reindex(msg.Context(), product) // reads the current product, which may be deleted
	})
}

// catalog records the product name that each committed reindex has read.
type catalog struct{ *recipeService }

func newCatalog(t *testing.T, afterIndexing func() error) catalog {
	const tables = `CREATE TABLE products AS SELECT '42' AS id, '' AS name; CREATE TABLE indexed (seq serial, name text)`
	return catalog{newRecipeService(t, debounceSchema+tables, func(s *recipeService, r *router.Router, subscriber message.Subscriber) {
		addReindexer(r, subscriber, s.db, func(ctx context.Context, product string) error {
			_, err := s.db.ExecContext(ctx, `INSERT INTO indexed (name) SELECT coalesce(max(name), 'deleted') FROM products WHERE id = $1`, product)
			return errors.Join(err, afterIndexing())
		})
	})}
}

func (c catalog) change(statement string) error {
	return c.work.Do(c.t.Context(), func(ctx context.Context) error {
		if err := scheduleReindex(ctx, c.db, c.events, "42"); err != nil {
			return err
		}
		_, err := c.db.ExecContext(ctx, statement)
		return err
	})
}

func (c catalog) indexed() (names []string) {
	require.NoError(c.t, c.pool.Select(&names, `SELECT name FROM indexed ORDER BY seq`))
	return names
}

func TestDebounceRecipeHandlesTheNewestCommittedChange(t *testing.T) {
	t.Parallel()

	var runs atomic.Int32
	c := newCatalog(t, func() error {
		if runs.Add(1) == 1 {
			return errors.New("the first run fails")
		}
		return nil
	})

	earliest := time.Now().Add(29 * time.Second)
	for range 3 {
		require.NoError(t, c.change(`UPDATE products SET name = name || 'a'`))
	}

	require.Error(t, c.change(`SELECT 1/0`))
	rows := c.outbox("reindex_due")
	require.Len(t, rows, 3)
	require.True(t, rows[0].Due.After(earliest))

	c.deliver(rows[0])
	require.Empty(t, c.indexed())

	older := c.send(0, rows[1])
	newer := c.send(1, rows[2])
	testutil.Receive(t, "the ack of the older message", older)
	testutil.Receive(t, "the ack of the newer message", newer)
	require.Equal(t, []string{"aaa"}, c.indexed())

	require.NoError(t, c.change(`DELETE FROM products`))
	c.deliver(c.outbox("reindex_due")...)
	require.Equal(t, []string{"aaa", "deleted"}, c.indexed())

	fixture.RequireRows(t, c.pool, "pending_reindexes", 0)
}

func TestDebounceRecipeHandlesAChangeDuringARunAfterward(t *testing.T) {
	t.Parallel()

	running := make(chan struct{}, 10)
	blocked, release := context.WithCancel(t.Context())
	defer release()

	c := newCatalog(t, func() error {
		running <- struct{}{}
		<-blocked.Done()
		return nil
	})

	require.NoError(t, c.change(`UPDATE products SET name = 'old'`))
	c.send(0, c.outbox("reindex_due")[0])
	testutil.Receive(t, "the handler's start", running)
	changed := inBackground(func() error { return c.change(`UPDATE products SET name = 'new'`) })
	c.awaitLockWait()
	release()
	require.NoError(t, testutil.Receive(t, "the change of the product", changed))

	c.deliver(c.outbox("reindex_due")[1])
	require.Equal(t, []string{"old", "new"}, c.indexed())
}

func TestDebounceRecipeCannotUseAnIdempotencyKey(t *testing.T) {
	t.Parallel()

	db := fixture.NewPostgres(t)
	broker := make(fake.Sink, 3)

	outbox := fixture.NewOutbox(db)
	change := func(id string) {
		msg := message.NewMessage(id, []byte(id))
		outboxstore.SetIdempotencyKey(msg, "", "reindex-42")
		require.NoError(t, outbox.Publisher(outboxstore.PublisherConfig{AutoCommit: true}).Publish("reindex_due", msg))
	}

	change("first")
	change("while-waiting")
	stop := fixture.StartForwarder(t, outbox, broker, outboxstore.ForwarderConfig{})
	require.Equal(t, "first", string(testutil.Receive(t, "the forwarded message", broker).Payload))

	stop()
	change("after-publishing")
	fixture.RequireForwarded(t, outbox)
	fixture.RequireRows(t, db, "outbox_messages", 1)
}
