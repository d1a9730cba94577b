package counts_test

import (
	"context"
	"database/sql"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func exec(t *testing.T, in *inboxfixture.Inbox, statement string, args ...any) {
	t.Helper()

	_, err := in.DB.ExecContext(t.Context(), statement, args...)
	require.NoError(t, err)
}

func lease(t *testing.T, in *inboxfixture.Inbox, id string) {
	exec(t, in, `UPDATE inbox_stored SET state = 'leased', lease_token = 'token', lease_owner = 'host', lease_until = ? WHERE message_id = ?`,
		time.Now().Add(time.Hour).UnixMicro(), id)
}

// inboxWithEveryState returns an inbox whose consumer has a different number of messages in each state.
func inboxWithEveryState(t *testing.T) *inboxfixture.Inbox {
	in := inboxfixture.New(t)
	for _, id := range []string{"pending 1", "pending 2", "running", "failed"} {
		in.Accept(inboxfixture.Message{ID: id})
	}
	lease(t, in, "running")
	exec(t, in, `UPDATE inbox_stored SET rejections = 1, last_error = 'failed' WHERE message_id = 'failed'`)

	for _, id := range []string{"retry 1", "retry 2", "running retry"} {
		in.Postpone(inboxfixture.Message{ID: id}, time.Hour)
	}
	lease(t, in, "running retry")

	in.Bury(inboxfixture.Message{ID: "dead 1"})
	in.Bury(inboxfixture.Message{ID: "dead 2"})
	require.NoError(t, in.Protocol.Bury(t.Context(), inbox.Dead{Consumer: inboxfixture.Consumer, MessageID: "of any topic", Error: "failed"}))
	return in
}

func TestC12_MessagesAreCountedByConsumerAndState(t *testing.T) {
	in := inboxWithEveryState(t)
	require.NoError(t, in.Protocol.Bury(t.Context(), inbox.Dead{Consumer: "audit", MessageID: "m", Error: "failed"}))
	want := map[string]inboxstore.Stored{
		"audit":   {Dead: 1},
		"billing": {Accepted: 2, Leased: 1, Dead: 3, Waiting: 4},
		"unknown": {},
	}

	t.Run("separately", func(t *testing.T) {
		for consumer, counts := range want {
			got, err := in.Store.Stored(t.Context(), consumer)

			require.NoError(t, err)
			require.Equal(t, counts, got, consumer)
		}
	})

	t.Run("together", func(t *testing.T) {
		got, err := in.Store.StoredByConsumer(t.Context(), "unknown", "billing", "audit")

		require.NoError(t, err)
		require.Equal(t, want, got)
	})

	t.Run("each consumer is named once", func(t *testing.T) {
		names, err := in.Store.StoredConsumers(t.Context())

		require.NoError(t, err)
		require.Equal(t, []string{"audit", "billing"}, names)
	})
}

// countingBeginner counts the transactions that it begins.
type countingBeginner struct {
	uow.Beginner
	transactions int
}

func (b *countingBeginner) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	b.transactions++
	return b.Beginner.Begin(ctx, opts)
}

func TestC12_SeveralConsumersAreCountedInOneTransaction(t *testing.T) {
	beginner := &countingBeginner{Beginner: uow.SQL(inboxWithEveryState(t).DB.DB)}
	store := inboxstore.New(uow.New(beginner, dialect.SQLite))

	_, err := store.StoredByConsumer(t.Context(), "billing", "unknown")

	require.NoError(t, err)
	require.Equal(t, 1, beginner.transactions)
}

func TestB12_BacklogSeparatesTheTopicsOfBrokersFromTheRest(t *testing.T) {
	in := inboxWithEveryState(t)
	in.Postpone(inboxfixture.Message{ID: "of another consumer"}, time.Hour)
	exec(t, in, `UPDATE inbox_stored SET consumer = ? WHERE message_id = 'of another consumer'`, rowformat.RetryQueue("shipping"))
	dead, details := inboxfixture.Message{ID: "m"}.Dead()
	dead.Consumer = "audit"
	require.NoError(t, in.Protocol.Inbox.Bury(t.Context(), dead, details))

	backlog, err := in.Store.Backlog(t.Context())

	require.NoError(t, err)
	require.Equal(t, []inboxstore.Backlog{
		{Consumer: "audit", Topic: "orders", Dead: 1},
		{Consumer: "billing", Topic: "orders", Pending: 3, Dead: 2},
		{Consumer: "billing", Pending: 4, Dead: 1},
		{Consumer: "shipping", Topic: "orders", Pending: 1},
	}, backlog)
}

func TestB12_ConsumerIsStalledUntilAMessageRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := inboxfixture.New(t)
		in.Accept(inboxfixture.Message{ID: "oldest"})
		in.Accept(inboxfixture.Message{ID: "next"})
		in.Postpone(inboxfixture.Message{ID: "retry"}, time.Minute)
		time.Sleep(time.Hour)
		stalled := func() (byTopic []time.Duration) {
			backlog, err := in.Store.Backlog(t.Context())
			require.NoError(t, err)
			for _, b := range backlog {
				byTopic = append(byTopic, b.Stalled.Round(time.Second))
			}
			return byTopic
		}
		require.Equal(t, []time.Duration{time.Hour, time.Hour}, stalled())

		lease(t, in, "next")
		require.Equal(t, []time.Duration{0, 0}, stalled())
	})
}

func TestF7_CountsFailWithoutTheirTable(t *testing.T) {
	in := inboxfixture.New(t)
	exec(t, in, `DROP TABLE inbox_stored`)

	_, err := in.Store.Stored(t.Context(), inboxfixture.Consumer)
	assert.Error(t, err, "Stored")

	_, err = in.Store.StoredByConsumer(t.Context(), inboxfixture.Consumer)
	assert.Error(t, err, "StoredByConsumer")

	_, err = in.Store.Backlog(t.Context())
	assert.Error(t, err, "Backlog")
}
