//go:build extended

package cli_test

import (
	"context"
	"database/sql"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// The tests in this file run the queries with which the manual reads the tables directly.

// lease is an assignment that makes a row of either queue table running.
const lease = `state = 'leased', lease_token = 'r', lease_owner = 'o', lease_until = due_at`

// bury is an assignment that makes a row without an ordering key dead.
const bury = `state = 'dead', lease_token = NULL, lease_owner = NULL, lease_until = NULL, last_error = 'failed', finished_at = due_at`

func TestAutoscalersQueryCountsUnfinishedMessages(t *testing.T) {
	t.Parallel()

	blocks := pageBlocks(t, "deployments.md", "Autoscaling and scale to zero", "sql")
	require.Len(t, blocks, 3)
	queries := map[string]string{dialect.Postgres.Name: blocks[0], dialect.MySQL.Name: blocks[1], dialect.SQLite.Name: blocks[2]}

	onEveryDatabase(t, func(t *testing.T, d deployment) {
		d.succeed("migrate", "up")
		backlog := func() (n int) {
			require.NoError(t, d.db.QueryRow(queries[d.dialect.Name]).Scan(&n))
			return n
		}
		require.Zero(t, backlog())

		d.addUnfinishedMessages()
		require.Equal(t, 4, backlog())

		setKey := func(key string) string {
			if d.dialect.Name == dialect.MySQL.Name {
				return "ordering_key = " + key + ", lane = " + key
			}
			return "ordering_key = " + key
		}

		for _, step := range []struct {
			change string
			want   int
		}{
			{change: setKey("'account-1'"), want: 4},
			{change: lease, want: 4},
			{change: setKey("NULL"), want: 4},
			{change: bury, want: 2},
			{change: `state = 'canceled'`, want: 2},
		} {
			for _, table := range []string{"inbox_stored", "outbox_messages"} {
				d.exec(`UPDATE ` + table + ` SET ` + step.change + ` WHERE message_id = 'due'`)
			}
			require.Equal(t, step.want, backlog(), step.change)
		}
	})
}

// stateQueries returns the manual's queries for the state of an inbox message and of an outbox message.
func stateQueries(t *testing.T, d dialect.Dialect) (ofInbox, ofOutbox string) {
	blocks := pageBlocks(t, "formats.md", "Read a message's state", "sql")
	require.Len(t, blocks, 3)

	if d.Name == dialect.MySQL.Name {
		return blocks[0], blocks[2]
	}
	return blocks[0], blocks[1]
}

// state runs a query of stateQueries for the message id of the consumer "jobs". It returns "" for NULL.
func (d deployment) state(query, id string) string {
	d.t.Helper()

	var state sql.NullString
	query = strings.NewReplacer("billing", "jobs", "order-1", id).Replace(query)
	require.NoError(d.t, d.db.QueryRow(query).Scan(&state))
	return state.String
}

func TestStateQueryShowsEachInboxState(t *testing.T) {
	t.Parallel()

	onEveryDatabase(t, func(t *testing.T, d deployment) {
		query, _ := stateQueries(t, d.dialect)
		d.succeed("migrate", "up")
		store := inboxstore.New(d.work())

		d.accept("handled")
		d.requireHandled("handled")

		for _, id := range []string{"waiting", "running", "canceled", "dead", "retrying"} {
			d.accept(id)
		}
		d.succeed("inbox", "cancel", "--id", "canceled", "--consumer", "jobs", "--yes")
		d.exec(`UPDATE inbox_stored SET ` + lease + ` WHERE message_id = 'running'`)
		d.exec(`UPDATE inbox_stored SET ` + bury + ` WHERE message_id = 'dead'`)
		d.exec(`UPDATE inbox_stored SET consumer = 'jobs (waits for its next try)' WHERE message_id = 'retrying'`)
		d.exec(`DELETE FROM inbox_messages WHERE message_id IN ('dead', 'retrying')`)

		// A broker's message has only an inbox row.
		require.NoError(t, store.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
			_, err := store.TryBegin(ctx, inbox.Key{Consumer: "jobs", MessageID: "from-broker"})
			return err
		}))

		for id, want := range map[string]string{
			"handled":     "processed",
			"from-broker": "processed",
			"waiting":     "accepted",
			"retrying":    "accepted",
			"running":     "leased",
			"canceled":    "canceled",
			"dead":        "dead",
			"unknown":     "",
		} {
			require.Equal(t, want, d.state(query, id), id)
		}
	})
}

func TestStateQueryShowsEachOutboxState(t *testing.T) {
	t.Parallel()

	onEveryDatabase(t, func(t *testing.T, d deployment) {
		_, query := stateQueries(t, d.dialect)
		d.succeed("migrate", "up")
		store := outboxstore.New(d.work())

		for _, id := range []string{"pending", "leased", "forwarded", "canceled", "dead"} {
			envelope := outboxstore.Envelope{Topic: "orders", Message: message.NewMessage(id, nil), DueAt: time.Now().Add(time.Hour)}
			_, err := store.AppendOwn(t.Context(), envelope)
			require.NoError(t, err)
		}
		d.succeed("outbox", "cancel", "--id", "canceled", "--topic", "orders", "--yes")
		d.exec(`UPDATE outbox_messages SET ` + lease + ` WHERE message_id = 'leased'`)
		d.exec(`UPDATE outbox_messages SET ` + bury + ` WHERE message_id = 'dead'`)
		d.exec(`UPDATE outbox_messages SET state = 'forwarded', finished_at = due_at WHERE message_id = 'forwarded'`)

		for _, state := range []string{"pending", "leased", "forwarded", "canceled", "dead"} {
			require.Equal(t, state, d.state(query, state))
		}
	})
}
