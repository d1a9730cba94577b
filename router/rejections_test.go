package router_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func TestC6_RejectionLinesNameTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, func(c *router.Config) { c.Publisher = fake.Failing(outboxstore.Rejected(errPlanned)) })
		b.AddHandler("h", "in", b.subscriber(), "out", nil, returnsMessage)

		stop := testutil.Run(t, b)
		b.publish(t, "in", "1")
		time.Sleep(3 * time.Minute)
		stop()

		for _, event := range []string{"outbox_message_rejected", "outbox_rejections_exhausted"} {
			require.True(t, b.log.Has("error", "event="+event, "MaxRejections"), b.log)
		}
	})
}
