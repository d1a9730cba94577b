package outbox_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/proxy/proxytest"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/pgxuow"
)

// C10, D5: a canceled forwarder returns shortly after DrainTimeout, even if the database is
// unresponsive and results cannot be recorded.
func TestC10_D5_ForwarderEndsOverASilentDatabase(t *testing.T) {
	t.Parallel()

	_, direct := fixture.OpenPostgresDSN(t)
	proxy, dsn := proxytest.NewURL(t, direct)
	pool, err := pgxpool.New(t.Context(), dsn)
	require.NoError(t, err)
	t.Cleanup(pool.Close)

	store := outboxstore.New(uow.New(pgxuow.Pool(pool), dialect.Postgres))
	for i := range 20 {
		_, err := store.AppendOwn(t.Context(), outboxstore.Envelope{Topic: "t", Message: message.NewMessage(string(rune('a'+i)), nil)})
		require.NoError(t, err)
	}

	silent := make(chan struct{})
	silence := sync.OnceFunc(func() {
		proxy.Hurt(t, "timeout", "downstream", map[string]any{"timeout": 0})
		close(silent)
	})

	// The first message cuts the database off. One message in three is rejected.
	publisher := &fake.Publisher{Before: func(msg *message.Message) error {
		silence()
		if msg.UUID[0]%3 == 0 {
			return outboxstore.Rejected(context.Canceled)
		}
		return nil
	}}

	forwarder, err := outboxstore.NewForwarder(store, publisher, outboxstore.ForwarderConfig{DrainTimeout: time.Second})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	ended := make(chan error, 1)
	go func() { ended <- forwarder.Run(ctx) }()
	<-silent
	cancel()

	select {
	case err := <-ended:
		require.ErrorContains(t, err, "the database did not respond")
		require.NotErrorIs(t, err, context.Canceled, "a router takes that for a good end")
	case <-time.After(30 * time.Second): // without the drain limit, each kind of result would wait twice for 10 s
		t.Error("the forwarder waits for the database")
		proxy.Cut()
		require.Error(t, <-ended)
	}
}
