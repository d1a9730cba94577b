//go:build extended

package retries_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/router"
)

// serialBroker declares an in-flight limit of one message.
type serialBroker struct{ *broker }

func (serialBroker) InFlight() int { return 1 }

func TestB6_WaitingForTheInFlightLimitSpendsNoAttempt(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.disableRetries()
		a.sub.Mode = router.Leased
		a.cfg.Accepted.HandleTimeout = 90 * time.Second
		r := a.newRouter()
		b := newBroker(t)
		r.AddConsumerHandler("billing", "orders", router.Configure(serialBroker{b}, a.sub), a.slowJob)
		a.run(r)
		b.push(msg("running"))
		advance(time.Second)
		a.accept(msg("waiting")) // it gets the slot with half of the time that it needs

		advance(5 * time.Minute)
		require.Empty(t, a.dead())
		require.Equal(t, []string{"running", "waiting"}, a.finish())
	})
}
