package wmsqlv4_test

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow/wmsqlv4"
)

func TestA28_RetryInsideTheSubscribersTransactionCommitsNothing(t *testing.T) {
	t.Parallel()

	shared := newSite(t)
	for _, way := range []string{"sqlx", "pgx"} {
		t.Run(way, func(t *testing.T) {
			s := shared.forTopic(way)
			s.publish(t, standardSchema, s.id(0))

			v := s.newService(t, way, false)
			retrying := wm.Retry{MaxRetries: 1}.Middleware(func(msg *message.Message) ([]*message.Message, error) {
				return nil, writeDirectly(msg)
			})
			joined := router.Configure(v.subscriber, router.SubscriberConfig{Joiner: wmsqlv4.Joiner})
			v.AddConsumerHandler(way, way, joined, func(msg *message.Message) error {
				_, err := retrying(msg)
				return err
			})

			stop := testutil.Run(t, v)
			isRejected := func() bool { return v.log.Has("error", "rejects middleware_inside_transaction") }
			testutil.Eventually(t, "a rejected run", isRejected, testutil.Showing(v.log.String))
			stop()

			var effects int
			require.NoError(t, s.admin.Get(&effects, "SELECT count(*) FROM effects"))
			require.Zero(t, effects)
		})
	}
}
