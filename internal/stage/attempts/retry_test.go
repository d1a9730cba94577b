package attempts_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/middleware"
)

func TestRetryBackoffDoubles(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		cfg  middleware.RetryConfig
		want []time.Duration
	}{
		"defaults": {cfg: middleware.RetryConfig{}, want: []time.Duration{100 * ms, 200 * ms}},
		"capped": {
			cfg:  middleware.RetryConfig{Tries: 6, Interval: 10 * ms, MaxInterval: 50 * ms},
			want: []time.Duration{10 * ms, 20 * ms, 40 * ms, 50 * ms, 50 * ms},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				failure := errors.New("failed")
				var calls []time.Time
				retry := middleware.Retry(c.cfg, middleware.InboxConfig{})
				handler := retry(func(*message.Message) ([]*message.Message, error) {
					calls = append(calls, time.Now())
					return nil, failure
				})

				for range 2 { // each delivery starts at the first interval
					calls = nil
					_, err := handler(message.NewMessage("id", nil))
					require.ErrorIs(t, err, failure)
					require.Len(t, calls, len(c.want)+1)

					for i, want := range c.want {
						require.InEpsilon(t, want, calls[i+1].Sub(calls[i]), 0.201, "delay %d, with ±20%% jitter", i+1)
					}
				}
			})
		})
	}
}
