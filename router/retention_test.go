package router_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// retainedRows says which kinds of rows have survived a purge.
type retainedRows struct{ processed, failureCount, deadInbox, deadOutbox bool }

func TestA18_C11_RetentionOfEachKindOfRow(t *testing.T) {
	const day = 24 * time.Hour

	for _, c := range []struct {
		name      string
		retention router.Retention
		age       time.Duration
		want      retainedRows
	}{
		{
			name: "the default detects duplicates for 35 days",
			age:  34 * day,
			want: retainedRows{processed: true, failureCount: true, deadInbox: true, deadOutbox: true},
		},
		{
			name: "the default purges records and counts after 35 days",
			age:  36 * day,
			want: retainedRows{deadInbox: true, deadOutbox: true},
		},
		{
			name: "the default never purges dead messages",
			age:  3650 * day,
			want: retainedRows{deadInbox: true, deadOutbox: true},
		},
		{
			name:      "counts outlast a short Processed",
			retention: router.Retention{Processed: day},
			age:       29 * day,
			want:      retainedRows{failureCount: true, deadInbox: true, deadOutbox: true},
		},
		{
			name:      "counts expire although Processed is indefinite",
			retention: router.Retention{Processed: -1},
			age:       31 * day,
			want:      retainedRows{processed: true, deadInbox: true, deadOutbox: true},
		},
		{
			name:      "a positive Dead purges dead messages",
			retention: router.Retention{Dead: 30 * day},
			age:       31 * day,
			want:      retainedRows{processed: true, failureCount: true},
		},
		{
			name:      "a negative Dead also retains counts",
			retention: router.Retention{Dead: -1},
			age:       3650 * day,
			want:      retainedRows{failureCount: true, deadInbox: true, deadOutbox: true},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				assert.Equal(t, c.want, purgeAtAge(t, c.retention, c.age))
			})
		})
	}
}

// purgeAtAge stores one row of each kind, and starts a router when they have the given age. It needs the fake clock.
func purgeAtAge(t *testing.T, retention router.Retention, age time.Duration) retainedRows {
	ctx := t.Context()
	b := newBench(t, func(c *router.Config) { c.Retention = retention })

	processed := inbox.Key{Consumer: "billing", MessageID: "processed"}
	deliver := func() (outcome inbox.Outcome) {
		require.NoError(t, b.cfg.UnitOfWork.Do(ctx, func(ctx context.Context) (err error) {
			outcome, err = b.inbox.TryBegin(ctx, processed)
			return err
		}))
		return outcome
	}

	require.Equal(t, inbox.Fresh, deliver())
	require.NoError(t, inboxtest.Protocol(b.inbox).Bury(ctx, inbox.Dead{Consumer: "billing", MessageID: "dead", Topic: "in", Error: "declined"}))
	_, err := inboxtest.Protocol(b.inbox).Fail(ctx, delivery.Failure{Consumer: "billing", MessageID: "abandoned", Topic: "in", Error: "declined"})
	require.NoError(t, err)
	addDeadOutboxMessage(t, b)

	time.Sleep(age)
	b.AddConsumerHandler("billing", "in", b.subscriber(), doNothing) // Dead applies only to the router's consumers
	stop := testutil.Run(t, b)
	time.Sleep(10 * time.Minute) // longer than the purge interval
	stop()

	failing, err := b.inbox.Failing(ctx, inboxstore.DeadFilter{})
	require.NoError(t, err)
	outgoing, err := b.outbox.List(ctx, outboxstore.Filter{State: outboxstore.Dead})
	require.NoError(t, err)

	return retainedRows{
		processed:    deliver() == inbox.Duplicate,
		failureCount: len(failing) > 0,
		deadInbox:    len(b.listDead(t)) > 0,
		deadOutbox:   len(outgoing) > 0,
	}
}

// addDeadOutboxMessage inserts a message, and forwards it to a publisher that rejects it.
func addDeadOutboxMessage(t *testing.T, b *bench) {
	require.NoError(t, b.cfg.UnitOfWork.Do(t.Context(), func(ctx context.Context) error {
		return b.outbox.Stage(ctx, "out", message.NewMessage("dead", nil))
	}))

	publisher := fake.Failing(outboxstore.Rejected(errors.New("too large")))
	forwarder, err := outboxstore.NewForwarder(b.outbox, publisher, outboxstore.ForwarderConfig{MaxRejections: 1})
	require.NoError(t, err)

	_, err = forwarder.RunOnce(t.Context())
	require.NoError(t, err)
}
