package outboxstore_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// threeMinuteClaims reports how long each claim was allowed to run.
type threeMinuteClaims struct {
	outboxstore.Source
	took chan time.Duration
}

func (s threeMinuteClaims) Claim(ctx context.Context, _ outboxstore.ClaimRequest) ([]outboxstore.Claimed, error) {
	began := time.Now()
	timeutil.Sleep(ctx, 3*time.Minute)
	s.took <- time.Since(began)
	return nil, ctx.Err()
}

func TestA19_ClaimTimeoutGrowsUntilAClaimFinishes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newStore(t)
		publishOrders(t, store, "due") // an idle test database is not polled

		source := threeMinuteClaims{Source: store, took: make(chan time.Duration, 1)}
		publisher := gochannel.NewGoChannel(gochannel.Config{}, nil)
		f, err := outboxstore.NewForwarder(source, publisher, outboxstore.ForwarderConfig{})
		require.NoError(t, err)

		stop := runForwarder(t, f)

		for _, want := range []time.Duration{time.Minute, 2 * time.Minute, 3 * time.Minute, 3 * time.Minute} {
			require.Equal(t, want, <-source.took)
		}

		stop()
	})
}
