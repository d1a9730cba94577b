//go:build matrix

package health

import (
	"testing"

	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func TestA20_DefaultCloseTimeoutIsOneDeadline(t *testing.T) {
	t.Parallel()

	for name, connect := range transports {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			subscriber, publisher := connect(t, wmamqp.NewDurableQueueConfig(servicetest.AMQPURL(t)))
			defer func() { require.NoError(t, publisher.Close()) }()
			closeWithRunningHandlers(t, router.Transactional, 0, 0, publisher, subscriber)
		})
	}
}
