package outboxstore_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// stallingSource is a Source that simulates a process stall after the first claim, for longer than the lease.
type stallingSource struct{ unrenewableSource }

func (s stallingSource) Claim(ctx context.Context, r outboxstore.ClaimRequest) ([]outboxstore.Claimed, error) {
	if s.claims.Load() == 1 {
		time.Sleep(time.Second) // let the forwarder process the first claim
	}
	claimed, err := s.unrenewableSource.Claim(ctx, r)
	if s.claims.Load() == 1 {
		time.Sleep(r.Lease + time.Second)
	}
	return claimed, err
}

// C3: a row whose lease expired before publishing may now belong to another forwarder. It must be claimed again
// before it is published.
func TestC3_ProcessThatStoodStillPublishesNothingOfItsLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := stallingSource{unrenewableSource{&claimCounter{Store: newStore(t)}}}
		claimsWhenPublished := make(chan int32, 1)
		publisher := fake.PublisherFunc(func(string, ...*message.Message) error {
			claimsWhenPublished <- source.claims.Load()
			return nil
		})

		forwarder, err := outboxstore.NewForwarder(queuetest.Intercept(source), publisher, outboxstore.ForwarderConfig{})
		require.NoError(t, err)
		publishOrders(t, source.Store, "hang") // the source counts the claims of this ID

		defer runForwarder(t, forwarder)()

		assert.EqualValues(t, 2, <-claimsWhenPublished)
	})
}

// C6: a publisher may shut down with a custom error while the forwarder is still draining. That error does not
// count as a rejection.
func TestC6_PublisherThatEndsWithTheProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newStore(t)
		ctx, cancel := context.WithCancel(t.Context())
		publisher := fake.PublisherFunc(func(_ string, messages ...*message.Message) error {
			if messages[0].UUID == "fast" {
				time.Sleep(1500 * time.Millisecond)
				return nil
			}
			<-ctx.Done()
			return errors.New("publisher: shutting down")
		})

		forwarder, err := outboxstore.NewForwarder(store, publisher, outboxstore.ForwarderConfig{})
		require.NoError(t, err)
		publishOrders(t, store, "slow", "fast")
		ended := make(chan error)
		go func() { ended <- forwarder.Run(ctx) }()
		time.Sleep(time.Second)
		cancel()
		require.NoError(t, <-ended)

		rows, err := store.List(t.Context(), outboxstore.Filter{State: outboxstore.Pending})
		require.NoError(t, err)
		require.Len(t, rows, 1)
		assert.Zero(t, rows[0].Rejections, rows[0].LastError)
	})
}
