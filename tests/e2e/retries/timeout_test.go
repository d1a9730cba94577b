//go:build extended

package retries_test

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/router"
)

// slowJob takes a minute, unless its context ends first.
func (a *app) slowJob(m *message.Message) error {
	if err := a.failIfDown(m); err != nil {
		return err
	}

	select {
	case <-time.After(time.Minute):
		a.effects.add(m.UUID)
		return nil
	case <-m.Context().Done():
		return m.Context().Err()
	}
}

func TestB12_BrokerRetryHasNoHandleTimeout(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.handler = a.slowJob
		a.sub.Mode = router.Leased
		a.cfg.Accepted.HandleTimeout = 10 * time.Second
		a.fail(a.start(), msg("a"))
		advance(2 * pause)
		require.Equal(t, []string{"a"}, a.finish())
	})
}

func TestB6_HandleTimeoutIsCounted(t *testing.T) {
	for _, mode := range []router.Mode{router.Transactional, router.Leased} {
		t.Run(mode.String(), func(t *testing.T) {
			onFakeClock(t, func(t *testing.T, a *app) {
				a.handler = a.slowJob
				a.sub.Mode = mode
				a.cfg.Accepted.HandleTimeout = 10 * time.Second
				a.start()
				a.accept(msg("a"))
				advance(2 * pause)
				require.Len(t, a.dead(), 1)
				require.Equal(t, 2, a.dead()[0].Attempts)
			})
		})
	}
}
