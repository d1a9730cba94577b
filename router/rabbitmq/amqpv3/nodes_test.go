package amqpv3_test

import (
	"fmt"
	"net/url"
	"testing"

	v3 "github.com/ThreeDotsLabs/watermill-amqp/v3/pkg/amqp"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq/amqpv3"
)

func TestAddressListOfV3(t *testing.T) {
	available := servicetest.AMQPURL(t)
	port, err := services.FreePort()
	require.NoError(t, err)
	node, err := url.Parse(available)
	require.NoError(t, err)

	node.Host = fmt.Sprintf("127.0.0.1:%d", port)
	unavailable := node.String()
	cfg := amqpv3.Config(v3.NewDurableQueueConfig(unavailable + "," + available))
	publisher, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: cfg}, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, publisher.Close()) })

	require.NoError(t, publisher.Ping(t.Context()))
}
