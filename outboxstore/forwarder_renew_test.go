package outboxstore_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// failingRenewals is a Source whose Renew fails, and reports the time of each call.
type failingRenewals struct {
	*outboxstore.Store
	calledAt chan time.Time
}

func (s failingRenewals) Renew(context.Context, []outboxstore.Lease, time.Duration) (int, error) {
	s.calledAt <- time.Now()
	return 0, errors.New("connection refused")
}

func TestFailedRenewalLogsItsRetryDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := failingRenewals{Store: newStore(t), calledAt: make(chan time.Time, 10)}
		_, err := source.AppendOwn(t.Context(), newEnvelope("orders", "slow"))
		require.NoError(t, err)

		ctx, stop := context.WithCancel(t.Context())
		blockedPublisher := fake.PublisherFunc(func(string, ...*message.Message) error {
			<-ctx.Done()
			return nil
		})
		logger := watermill.NewCaptureLogger()
		forwarder, err := outboxstore.NewForwarder(queuetest.Intercept(source), blockedPublisher, outboxstore.ForwarderConfig{Logger: logger})
		require.NoError(t, err)

		done := make(chan error)
		go func() { done <- forwarder.Run(ctx) }()

		failedAt := <-source.calledAt
		retriedAt := <-source.calledAt
		stop()
		require.NoError(t, <-done)

		logged := logger.Captured()[watermill.ErrorLogLevel][0].Fields
		require.Equal(t, "outbox_lease_renewal_failed", logged["event"])
		require.Equal(t, retriedAt.Sub(failedAt).String(), logged["pause"])
	})
}
