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
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// stopped is a Source that simulates a process stall after the first claim, for longer than the lease.
type stopped struct{ away }

func (s stopped) Claim(ctx context.Context, r outboxstore.ClaimRequest) ([]outboxstore.Claimed, error) {
	if s.claims.Load() == 1 {
		time.Sleep(time.Second) // let the forwarder process the first claim
	}
	claimed, err := s.away.Claim(ctx, r)
	if s.claims.Load() == 1 {
		time.Sleep(r.Lease + time.Second)
	}
	return claimed, err
}

// C3: a row whose lease expired before publishing may now belong to another forwarder. It must be claimed again
// before it is published.
func TestC3_ProcessThatStoodStillPublishesNothingOfItsLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		work := uow.NewMemory()
		source := stopped{away{&counting{Memory: outboxstore.NewMemory(work)}}}
		claimsWhenPublished := make(chan int32, 1)
		publisher := fake.PublisherFunc(func(string, ...*message.Message) error {
			claimsWhenPublished <- source.claims.Load()
			return nil
		})

		forwarder, err := outboxstore.NewForwarder(source, publisher, outboxstore.ForwarderConfig{})
		require.NoError(t, err)
		require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
			return source.Publisher().Publish("orders", message.NewMessageWithContext(ctx, "hang", nil))
		}))
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)

		go func() { ended <- forwarder.Run(ctx) }()
		assert.EqualValues(t, 2, <-claimsWhenPublished)

		cancel()
		require.NoError(t, <-ended)
	})
}

// C6: a publisher may shut down with a custom error while the forwarder is still draining. That error does not
// count as a rejection.
func TestC6_PublisherThatEndsWithTheProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		work := uow.NewMemory()
		store := outboxstore.NewMemory(work)
		ctx, cancel := context.WithCancel(t.Context())
		forwarder, err := outboxstore.NewForwarder(store, fake.PublisherFunc(func(_ string, messages ...*message.Message) error {
			if messages[0].UUID == "fast" {
				time.Sleep(1500 * time.Millisecond)
				return nil
			}
			<-ctx.Done()
			return errors.New("publisher: shutting down")
		}), outboxstore.ForwarderConfig{})
		require.NoError(t, err)
		require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
			return store.Publisher().Publish("orders", message.NewMessageWithContext(ctx, "slow", nil), message.NewMessageWithContext(ctx, "fast", nil))
		}))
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
