//go:build release

package brokers

import (
	"context"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill-amqp/v3/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// amqpGuard prevents a connection leak in watermill-amqp, whose Close does not wait for the goroutine
// that reconnects. If that goroutine starts late, it can mistake Close for a lost connection:
// https://github.com/ThreeDotsLabs/watermill-amqp/blob/v3.0.2/pkg/amqp/connection.go
//
// The guard is a logger that blocks Close until the goroutine has stopped.
type amqpGuard struct {
	watermill.LoggerAdapter
	stopped chan struct{}
}

// guardAMQP returns the logger for one publisher or subscriber of watermill-amqp.
func guardAMQP(logger watermill.LoggerAdapter) watermill.LoggerAdapter {
	return amqpGuard{logger, make(chan struct{})}
}

func newGuardedAMQPPublisher(url string, logger watermill.LoggerAdapter) (message.Publisher, error) {
	return newAMQPPublisher(url, guardAMQP(logger))
}

func newGuardedAMQPSubscriber(url, group string, logger watermill.LoggerAdapter) (*amqp.Subscriber, error) {
	return newAMQPSubscriber(url, group, guardAMQP(logger))
}

func (g amqpGuard) Debug(line string, fields watermill.LogFields) {
	g.LoggerAdapter.Debug(line, fields)
	if line == "Stopping handleConnectionClose" {
		close(g.stopped)
	}
}

func (g amqpGuard) Info(line string, fields watermill.LogFields) {
	g.LoggerAdapter.Info(line, fields)
	if line == "Closing AMQP Pub/Sub" {
		timeutil.Sleep(context.Background(), patience, g.stopped)
	}
}

// lateReconnector delays the reconnecting goroutine of watermill-amqp, as a busy machine does.
type lateReconnector struct{ *testlog.Logger }

func (l lateReconnector) Debug(line string, fields watermill.LogFields) {
	if line == "handleConnectionClose is waiting for c.connected" {
		time.Sleep(20 * time.Millisecond)
	}
	l.Logger.Debug(line, fields)
}

func TestAMQPSetupLeavesNoConnection(t *testing.T) {
	t.Parallel()

	s := subscription{address: servicetest.AMQPURL(t), group: billing}
	for range 10 { // without the guard, each round leaks with a probability of one half
		log := testlog.New()
		subscriber, err := transports["amqp"].subscriber(s, lateReconnector{log})
		require.NoError(t, err)
		require.NoError(t, subscriber.Close())
		testutil.Eventually(t, "the end of the reconnection loop", func() bool {
			return log.Has("debug", "Stopping handleConnectionClose")
		}, testutil.Within(patience), testutil.Showing(log.String))
		require.Equal(t, 1, log.Count("info", "Connected to AMQP"), log.String())
	}
}
