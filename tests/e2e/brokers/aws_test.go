//go:build matrix

package brokers

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
	"github.com/aws/smithy-go/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/proxy/proxytest"
)

const motoAccount = "123456789012"

func init() {
	standard := transport{
		start: func(t *testing.T) broker { return broker{address: servicetest.MotoURL(t)} },
		startPrivate: func(t *testing.T) broker { // moto loses its queues in a restart
			proxy, address := proxytest.NewURL(t, servicetest.MotoURL(t))
			return broker{address: address, stop: proxy.Cut, restart: func() { proxy.Restore(t) }}
		},
		publisher: func(address string, logger watermill.LoggerAdapter) (message.Publisher, error) {
			return newSQSPublisher(motoConfig(address), logger)
		},
		subscriber: func(s subscription, logger watermill.LoggerAdapter) (message.Subscriber, error) {
			return newSQSSubscriber(motoConfig(s.address), logger)
		},
		prepare: func(t *testing.T, s subscription) {
			require.NoError(t, createSQSQueue(t.Context(), motoConfig(s.address), s.topic, s.ackTimeout))
		},
		left:     func(t *testing.T, s subscription) int { return leftInSQS(t, s.address, s.topic) },
		classify: classifyAWS, noFanOut: true,
	}

	transports["sqs"] = standard

	fifo := standard
	fifo.suffix = ".fifo"
	fifo.ordering = fifoConfig
	fifo.publisher = func(address string, logger watermill.LoggerAdapter) (message.Publisher, error) {
		return newFIFOPublisher(motoConfig(address), logger)
	}

	transports["sqs_fifo"] = fifo

	transports["sns"] = transport{
		start: standard.start, startPrivate: standard.startPrivate, classify: classifyAWS,
		publisher: func(address string, logger watermill.LoggerAdapter) (message.Publisher, error) {
			return newSNSPublisher(motoConfig(address), motoAccount, logger)
		},
		subscriber: func(s subscription, logger watermill.LoggerAdapter) (message.Subscriber, error) {
			return newSNSSubscriber(motoConfig(s.address), motoAccount, s.group, logger)
		},
		prepare: func(t *testing.T, s subscription) {
			require.NoError(t, createSNSSubscription(t.Context(), motoConfig(s.address), motoAccount, s.topic, s.group, s.ackTimeout))
		},
		left: func(t *testing.T, s subscription) int { return leftInSQS(t, s.address, s.topic+"-"+s.group) },
	}
}

// motoConfig has static credentials and dials only loopback addresses, so no test can reach AWS.
func motoConfig(address string) aws.Config {
	return aws.Config{
		Region: "us-east-1", BaseEndpoint: &address,
		Credentials: aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			return aws.Credentials{AccessKeyID: "test", SecretAccessKey: "test"}, nil
		}),
		HTTPClient: &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{DialContext: dialLoopback, DisableKeepAlives: true}},
		APIOptions: []func(*middleware.Stack) error{shortenPolls},
	}
}

func dialLoopback(ctx context.Context, network, address string) (net.Conn, error) {
	if host, _, _ := net.SplitHostPort(address); !net.ParseIP(host).IsLoopback() {
		return nil, fmt.Errorf("%s is not a loopback IP address", address)
	}
	return new(net.Dialer).DialContext(ctx, network, address)
}

// pollLocks holds a semaphore for each queue URL.
var pollLocks sync.Map

// shortenPolls replaces long polls with short polls, one at a time per queue. In moto, a long poll spins while
// a message group is blocked, and concurrent polls can receive messages of the same group.
func shortenPolls(stack *middleware.Stack) error {
	shorten := func(ctx context.Context, in middleware.InitializeInput, next middleware.InitializeHandler) (middleware.InitializeOutput, middleware.Metadata, error) {
		receive, ok := in.Parameters.(*sqs.ReceiveMessageInput)
		if !ok {
			return next.HandleInitialize(ctx, in)
		}

		receive.WaitTimeSeconds = 0
		stored, _ := pollLocks.LoadOrStore(*receive.QueueUrl, make(chan struct{}, 1))

		lock, _ := stored.(chan struct{})
		select {
		case lock <- struct{}{}:
			defer func() { <-lock }()
		case <-ctx.Done():
			return middleware.InitializeOutput{}, middleware.Metadata{}, ctx.Err()
		}

		out, metadata, err := next.HandleInitialize(ctx, in)
		if result, ok := out.Result.(*sqs.ReceiveMessageOutput); ok && len(result.Messages) == 0 {
			time.Sleep(200 * time.Millisecond)
		}

		return out, metadata, err
	}

	return stack.Initialize.Add(middleware.InitializeMiddlewareFunc("shortenPolls", shorten), middleware.Before)
}

func queueURL(address, queue string) *string {
	return aws.String(address + "/" + motoAccount + "/" + queue)
}

func leftInSQS(t *testing.T, address, queue string) (n int) {
	names := []types.QueueAttributeName{"ApproximateNumberOfMessages", "ApproximateNumberOfMessagesNotVisible"}
	out, err := sqs.NewFromConfig(motoConfig(address)).GetQueueAttributes(t.Context(), &sqs.GetQueueAttributesInput{
		QueueUrl: queueURL(address, queue), AttributeNames: names,
	})
	require.NoError(t, err)

	for _, name := range names {
		count, err := strconv.Atoi(out.Attributes[string(name)])
		require.NoError(t, err)
		n += count
	}

	return n
}
