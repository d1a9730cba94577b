//go:build extended

package throttle

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
)

func TestPauseForKeepsTheOrderAndLastsAtMostAnHour(t *testing.T) {
	t.Parallel()
	s := newSite(t, dialect.SQLite)
	h := s.harness(throttle.Config{}, func(msg *message.Message) error {
		_ = s.record(msg)
		if len(s.started()) == 1 {
			return middleware.PauseFor(24*time.Hour, errUnavailable)
		}
		return nil
	})
	s.accept(envelopes("", "account", "a", 3))

	require.Error(t, h.Advance(55*time.Minute))
	require.Equal(t, []string{"a0"}, s.started())

	require.NoError(t, h.Advance(5*time.Minute))
	require.Equal(t, []string{"a0", "a0", "a1", "a2"}, s.started())
}
