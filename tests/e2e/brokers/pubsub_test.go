//go:build matrix

package brokers

import (
	"context"
	"net"
	"strings"
	"sync"
	"testing"

	"cloud.google.com/go/pubsub/v2"
	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"cloud.google.com/go/pubsub/v2/pstest"
	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.opencensus.io/stats/view"
	"google.golang.org/api/option"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/proxy/proxytest"
)

const pubSubProject = "test"

func init() {
	view.Stop() // the client imports OpenCensus, whose worker would count as a leak

	for name, ordered := range map[string]bool{"pubsub": false, "pubsub_ordered": true} {
		transports[name] = transport{
			start: startPstest, startPrivate: startPstest, classify: classifyPubSub, left: leftInPstest,
			ordering: pubSubConfig(ordered), concurrent: true,
			publisher: func(address string, logger watermill.LoggerAdapter) (message.Publisher, error) {
				return newPubSubPublisher(pubSubProject, logger, pstestOptions(address)...)
			},
			subscriber: func(s subscription, logger watermill.LoggerAdapter) (message.Subscriber, error) {
				return newPubSubSubscriber(pubSubProject, s.group, s.inFlight, logger, pstestOptions(s.address)...)
			},
			prepare: func(t *testing.T, s subscription) {
				client, err := pubsub.NewClient(t.Context(), pubSubProject, pstestOptions(s.address)...)
				require.NoError(t, err)
				defer func() { require.NoError(t, client.Close()) }()
				require.NoError(t, createPubSubSubscription(t.Context(), client, s.topic, s.group, ordered))
			},
		}
	}
}

// pstestOptions disable the search for credentials and dial only loopback addresses, so no test can reach Google.
func pstestOptions(address string) []option.ClientOption {
	// With a ready connection, the client skips its own dialer, which can query the metadata server.
	connection, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) { return dialLoopback(ctx, "tcp", address) }))
	if err != nil {
		panic(err) // NewClient does not connect, so only invalid options fail
	}
	return []option.ClientOption{option.WithGRPCConn(connection), option.WithoutAuthentication(), option.WithTelemetryDisabled()}
}

// fakePubSub adds a quota and a record of each subscription's acks to pstest.
type fakePubSub struct {
	*pstest.Server
	acked sync.Map // by subscription and message ID
}

// fakePubSubs holds each running *fakePubSub by address.
var fakePubSubs sync.Map

func (f *fakePubSub) React(request any) (handled bool, response any, err error) {
	switch request := request.(type) {
	case *pubsubpb.AcknowledgeRequest:
		for _, ackID := range request.AckIds {
			id, _, _ := strings.Cut(ackID, ":") // pstest appends the number of the delivery to the message ID
			f.acked.Store([2]string{request.Subscription, id}, true)
		}

	case *pubsubpb.PublishRequest:
		for _, msg := range request.Messages {
			for _, value := range msg.Attributes {
				if len(value) > 1024 {
					return true, (*pubsubpb.PublishResponse)(nil), status.Error(codes.InvalidArgument, "an attribute value is too long")
				}
			}
		}
	}

	return false, nil, nil
}

// startPstest runs the fake in this process. A proxy simulates outages, because pstest cannot restart.
func startPstest(t *testing.T) broker {
	f := &fakePubSub{}
	f.Server = pstest.NewServerWithAddress("127.0.0.1:0",
		pstest.ServerReactorOption{FuncName: "Acknowledge", Reactor: f}, pstest.ServerReactorOption{FuncName: "Publish", Reactor: f})
	t.Cleanup(func() { assert.NoError(t, f.Close()) })

	proxy, url := proxytest.NewURL(t, "grpc://"+f.Addr)
	address := strings.TrimPrefix(url, "grpc://")
	fakePubSubs.Store(address, f)
	t.Cleanup(func() { fakePubSubs.Delete(address) })

	return broker{address: address, stop: proxy.Cut, restart: func() { proxy.Restore(t) }}
}

func leftInPstest(t *testing.T, s subscription) (n int) {
	stored, _ := fakePubSubs.Load(s.address)
	f, ok := stored.(*fakePubSub)
	require.True(t, ok)

	const project = "projects/" + pubSubProject
	for _, msg := range f.Messages() {
		_, acked := f.acked.Load([2]string{project + "/subscriptions/" + s.topic + "-" + s.group, msg.ID})
		if !acked && msg.Topic == project+"/topics/"+s.topic {
			n++
		}
	}

	return n
}
