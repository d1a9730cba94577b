//go:build extended

package control_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// A classic queue of RabbitMQ 3.10 crashes if its active consumer is canceled while it has a backlog
// and a standby, and another message is then published.
func TestF1_ClassicQueueWithAStandbySurvivesAPause(t *testing.T) {
	testutil.Extended(t)
	t.Parallel()

	for _, inFlight := range []int{1, 2} {
		t.Run("in flight "+strconv.Itoa(inFlight), func(t *testing.T) {
			t.Parallel()

			q := newPauseQueue(t, amqp.Table{"x-queue-type": "classic", "x-single-active-consumer": true})
			s := storesOf(databases.Borrow(t, "postgres"))
			ids := pauseIDs(30)

			var runs pauseRuns
			start := func(consumer string) {
				cfg := router.Config{Inbox: s.inbox, AcceptWarnings: []string{"queue_shared"}}
				startPauseRouterWith(t, cfg, func(r *router.Router) {
					r.AddConsumerHandler(consumer, q.name, q.subscriber(t, inFlight), func(msg *message.Message) error {
						time.Sleep(20 * time.Millisecond) // keeps a backlog until the pause
						return runs.handle(msg)
					})
				})
			}

			start("billing")
			start("standby") // is not paused, so it is certain to take over
			unconfirmed, err := wmamqp.NewPublisher(q.cfg, watermill.NopLogger{})
			require.NoError(t, err)
			defer func() { require.NoError(t, unconfirmed.Close()) }()

			for i, id := range ids[:20] {
				require.NoError(t, unconfirmed.Publish(q.name, message.NewMessage(id, nil)))
				if i == 15 {
					pauseBilling(t, s)
				}
			}

			testutil.EventuallyEqual(t, "the standby to take over", 1, func() int { return q.state(t).Consumers })
			for _, id := range ids[20:] {
				require.NoError(t, unconfirmed.Publish(q.name, message.NewMessage(id, nil)))
			}

			pauseEnd(t, s)
			require.ElementsMatch(t, ids, runs.await(t, len(ids)))
		})
	}
}
