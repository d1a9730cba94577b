package router_test

import (
	"context"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
)

// Watermill's Retry calls the handler again with the context that Timeout has canceled.
func TestB6_RetryMiddlewareAroundTimeoutCountsTheFailure(t *testing.T) {
	consume := func(cfg router.SubscriberConfig) func(*routertest.Harness) {
		return func(h *routertest.Harness) {
			h.Router.AddConsumerHandler("h", "in", router.Configure(h.Subscriber, cfg), alwaysFail)
		}
	}

	for name, add := range map[string]func(*routertest.Harness){
		"transactional": consume(router.SubscriberConfig{}),
		"shared":        consume(router.SubscriberConfig{Batch: 10}),
		"leased":        consume(router.SubscriberConfig{Mode: router.Leased}),
		"batch": func(h *routertest.Harness) {
			h.Router.AddBatchHandler("h", "in", h.Subscriber, router.BatchConfig{},
				func(context.Context, []*message.Message) ([]*message.Message, error) {
					return nil, errPlanned
				})
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := routertest.New(t, router.Config{
				Service: "shop",
				Retry:   router.Retry{Pauses: []time.Duration{time.Second}},
			})

			// A message that was processed before Service was set enables the lookup of the former name.
			_, err := h.DB.Exec(`INSERT INTO inbox_messages (consumer, message_id) VALUES ('h', 'old')`)
			require.NoError(t, err)
			recordSwitch(t, h.Work, "shop/h")

			h.Router.AddMiddleware(wm.Retry{MaxRetries: 1}.Middleware, wm.Timeout(time.Minute))
			add(h)

			require.ErrorIs(t, h.Deliver("in", message.NewMessage("1", nil)), errPlanned)
			require.ErrorIs(t, h.Advance(time.Minute), errPlanned)

			dead := h.Dead()
			require.Len(t, dead, 1)
			require.Equal(t, 2, dead[0].Attempts)
		})
	}
}
