//go:build extended

package retries_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func TestB12_StartupReportsMessagesWithoutAHandler(t *testing.T) {
	onEngines(t, func(t *testing.T, a *app) {
		a.postpone("orders", msg("dead"), pause)
		require.Equal(t, 1, a.changeAll(a.store.GiveUpAll))

		a.consumer = "shipping"
		a.postpone("orders", msg("waiting"), pause)
		a.consumer = "warehouse/stock" // reported last, so its line ends the report
		a.accept(msg("foreign"))

		const noHandler = "WARNING: stored messages have no handler in this router"
		for _, c := range []struct {
			name, service, handler, topic string
			inbox                         router.Switch
			line                          []string
			count                         int
		}{
			{"served", "", "shipping", "orders", router.On, []string{"WARNING", "consumer=shipping"}, 0},
			{"renamed", "", "delivery", "orders", router.On, []string{noHandler, "consumer=shipping", "waiting=1"}, 1},
			{"inbox off", "", "shipping", "orders", router.Off, []string{noHandler, "consumer=shipping"}, 1},
			{"other topic", "", "billing", "refunds", router.On, []string{noHandler, "consumer=billing", "topic=orders", "dead=1"}, 1},
			{"service named", "shop", "billing", "orders", router.On, []string{noHandler, "consumer=billing", "dead=1"}, 1},
		} {
			a.log = testlog.New()
			a.cfg.Service = c.service
			a.sub = router.SubscriberConfig{EnableInbox: c.inbox}
			a.startHandler(c.handler, c.topic)
			a.await("the end of the report in the case "+c.name, func() bool {
				return a.log.Has("info", "messages of another service", "warehouse/stock")
			})

			a.stop()
			require.Equal(t, c.count, a.log.Count("info", c.line...)+a.log.Count("error", c.line...), c.name)
		}
	}, "postgres")
}
