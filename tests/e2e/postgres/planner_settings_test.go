//go:build extended

package postgres_test

import (
	"context"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The library disables table scans for its statements. The application's statements in the same
// transaction must keep the settings that the application chose.
func TestC3_PlannerSettingsDoNotReachTheApplication(t *testing.T) {
	t.Parallel()

	_, dsn := fixture.OpenPostgresDSN(t)
	db := fixture.OpenPlain(t, fixture.WithParameter(t, dsn, "options", "-c jit=on -c max_parallel_workers_per_gather=3 -c plan_cache_mode=force_custom_plan -c enable_bitmapscan=off"))
	work := uow.New(uow.SQLX(db), dialect.Postgres)
	in := inboxstore.New(work)
	out := outboxstore.New(work)

	check := func(ctx context.Context, after string) {
		t.Helper()
		tx, err := uow.Tx[*sqlx.Tx](ctx)
		require.NoError(t, err)
		var settings string
		require.NoError(t, tx.Get(&settings, `SELECT string_agg(setting, ' ' ORDER BY name) FROM pg_settings
			WHERE name IN ('enable_bitmapscan', 'enable_seqscan', 'enable_sort', 'jit', 'max_parallel_workers_per_gather', 'plan_cache_mode')`))
		require.Equal(t, "off on on on 3 force_custom_plan", settings, "after %s", after)
	}

	envelope := func(id string, due time.Duration) outboxstore.Envelope {
		return outboxstore.Envelope{Topic: "orders", Message: message.NewMessage(id, nil), DueAt: time.Now().Add(due)}
	}
	_, err := in.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "billing", Envelope: envelope("later", time.Hour)},
		inboxstore.Envelope{Consumer: "billing", Envelope: envelope("now", -time.Hour)})
	require.NoError(t, err)

	_, err = out.AppendOwn(t.Context(), envelope("later", time.Hour), envelope("repeated", time.Hour))
	require.NoError(t, err)

	_, err = db.Exec(`INSERT INTO inbox_messages (consumer, message_id, state, receipt, lease_until)
		VALUES ('mail', 'expired', 'l', 'token', now() - interval '1 hour'), ('mail', 'leased', 'l', 'token', now() + interval '1 hour')`)
	require.NoError(t, err)

	takeLease := func(id string, want inbox.Outcome) func(context.Context) (any, error) {
		return func(ctx context.Context) (any, error) {
			outcome, lease, err := inboxtest.Protocol(in).TakeLease(ctx, inbox.Key{Consumer: "mail", MessageID: id}, time.Minute)
			require.Equal(t, want, outcome)
			return lease, err
		}
	}

	sub, err := inboxstore.NewSubscriber(in, inboxstore.SubscriberConfig{Consumer: "billing"})
	require.NoError(t, err)
	defer func() { require.NoError(t, sub.Close()) }()

	messages, err := sub.Subscribe(t.Context(), "orders")
	require.NoError(t, err)
	msg := <-messages
	defer msg.Ack()

	for name, operation := range map[string]func(ctx context.Context) (any, error){
		"the fence": func(ctx context.Context) (any, error) {
			key, _ := delivery.KeyFrom(msg.Context(), "billing", msg.UUID)
			require.NotNil(t, key.Claim)
			_, err := in.TryBegin(ctx, key)
			require.NoError(t, err)
			check(ctx, "a fence that finds its row")
			return in.TryBegin(ctx, key) // finds no leased row
		},
		"a lease":            takeLease("new", inbox.Fresh),
		"an expired lease":   takeLease("expired", inbox.Fresh),
		"an unexpired lease": takeLease("leased", inbox.InFlight),
		"a duplicate":        func(ctx context.Context) (any, error) { return out.Append(ctx, envelope("repeated", time.Hour)) },
		"an inbox Cancel":    func(ctx context.Context) (any, error) { return in.Cancel(ctx, "billing", "later") },
		"an outbox Cancel":   func(ctx context.Context) (any, error) { return out.Cancel(ctx, "orders", "later") },
		"a failed Cancel": func(ctx context.Context) (any, error) {
			_, _ = in.Cancel(ctx, "billing", "unknown")
			return nil, nil
		},
		"an erasure": func(ctx context.Context) (any, error) { return in.Erase(ctx, inbox.Erasure{MessageID: "other"}) },
	} {
		require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
			_, err := operation(ctx)
			check(ctx, name)
			return err
		}), name)
	}

	hooked := false
	details := delivery.Details{Hook: func(ctx context.Context, _ inbox.Dead) error {
		hooked = true
		check(ctx, "a message has died")
		return nil
	}}

	require.NoError(t, storeapi.InboxOf(in).Bury(t.Context(), inbox.Dead{Consumer: "billing", MessageID: "dead", Error: "failed", Attempts: 1}, details))
	require.True(t, hooked)
}
