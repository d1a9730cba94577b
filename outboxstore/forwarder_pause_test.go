package outboxstore_test

import (
	"context"
	"errors"
	"math"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// rejectedSource is a Source whose rows have already been rejected a given number of times.
type rejectedSource struct {
	*outboxstore.Store
	before int
	delay  time.Duration
}

func (r *rejectedSource) Claim(ctx context.Context, request outboxstore.ClaimRequest) ([]outboxstore.Claimed, error) {
	claimed, err := r.Store.Claim(ctx, request)
	for i := range claimed {
		claimed[i].Rejections = r.before
	}
	return claimed, err
}

func (r *rejectedSource) Reject(ctx context.Context, rejections []storage.Rejection) (int, error) {
	r.delay = rejections[0].Delay
	return queuetest.Of(r.Store).Reject(ctx, rejections)
}

// C5: the backoff doubles with each rejection, up to MaxRetry. Large rejection counts do not overflow it.
func TestC5_PauseAfterARefusalIsBounded(t *testing.T) {
	const low, high = 5 * time.Second, 5 * time.Minute
	for _, before := range []int{0, 1, 5, 6, 31, 32, 62, 63, 64, 1000, math.MaxInt32} {
		work := testdb.New(t).Work
		source := &rejectedSource{Store: outboxstore.New(work), before: before}
		require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
			return source.Publisher().Publish("t", message.NewMessageWithContext(ctx, "m", nil))
		}))

		rejecting := fake.Failing(outboxstore.Rejected(errors.New("no")))
		cfg := outboxstore.ForwarderConfig{MinRetry: low, MaxRetry: high}
		forwarder, err := outboxstore.NewForwarder(queuetest.Intercept(source), rejecting, cfg)
		require.NoError(t, err)

		_, err = forwarder.RunOnce(t.Context())
		require.NoError(t, err)

		want := high
		if before < 6 {
			want = low << before
		}

		require.InDelta(t, want, source.delay, float64(want)/5, "after %d", before)
	}
}
