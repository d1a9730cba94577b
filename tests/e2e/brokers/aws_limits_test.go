//go:build matrix

package brokers

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmsns "github.com/ThreeDotsLabs/watermill-aws/sns"
	wmsqs "github.com/ThreeDotsLabs/watermill-aws/sqs"
	"github.com/ThreeDotsLabs/watermill/components/metrics"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sns"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/attempts"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// forwardOnce passes msg through an outbox, and returns its row. One rejection makes the row dead.
func forwardOnce(t *testing.T, publisher message.Publisher, logger watermill.LoggerAdapter, topic string, msg *message.Message) outboxstore.Row {
	work := testdb.New(t).Work
	store := outboxstore.New(work)
	require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error { return store.Stage(ctx, topic, msg) }))
	f, err := outboxstore.NewForwarder(store, publisher, outboxstore.ForwarderConfig{Logger: logger, MaxRejections: 1})
	require.NoError(t, err)

	_, err = f.RunOnce(t.Context())
	require.NoError(t, err)
	rows, err := store.List(t.Context(), outboxstore.Filter{})
	require.NoError(t, err)
	require.Len(t, rows, 1)

	return rows[0]
}

func strictLogger() watermill.LoggerAdapter { return (&logline.Policy{Strict: true}).Attach(quiet) }

// withMetadata returns a message with the entries key-1 to key-n. The forwarder adds another, for the source.
func withMetadata(n int, value string) *message.Message {
	msg := message.NewMessage("id", payload("id"))
	for _, key := range numbered("key", n) {
		msg.Metadata.Set(key, value)
	}
	outboxstore.SetDetails(msg, outboxstore.Envelope{Source: "shop"})
	return msg
}

func withPayload(text string) *message.Message { return message.NewMessage("id", []byte(text)) }

func TestAWSMessageArrivesUnchangedOrIsRejected(t *testing.T) {
	t.Parallel()

	onTransports(t, func(t *testing.T, name string) {
		s := newService(t, name, transports[name].start(t), time.Minute, 1)
		publisher, err := s.publisher(s.address, quiet)
		require.NoError(t, err)

		publishers := []message.Publisher{publisher, batchingPublisher{publisher}}
		if name == "sqs" {
			plain := defaultSQSPublisher(t, s)
			measured, err := metrics.NewPrometheusMetricsBuilder(prometheus.NewRegistry(), "", "").DecoratePublisher(plain)
			require.NoError(t, err)
			publishers = append(publishers, plain, measured)
		}

		rejects := func(msg *message.Message, cause string) {
			for _, publisher := range publishers {
				row := forwardOnce(t, publisher, quiet, s.topic, msg)
				assert.Equal(t, outboxstore.Dead, row.State, "%T: %s", publisher, cause)
				assert.Contains(t, row.LastError, cause)
			}
		}

		rejects(withPayload("\x20\xc8\x21"), "UTF-8")
		rejects(withPayload(""), "empty") // as in a schedule without a payload
		rejects(withMetadata(1, ""), "key-1")
		rejects(withPayload("\x08\x01"), "the payload")
		rejects(withPayload("a\uffff"), "the payload")
		rejects(withMetadata(1, "\x1b[0m"), "key-1")

		room := 8
		if name == "sqs_fifo" { // the group takes an attribute
			room--
		}

		rejects(withMetadata(room+1, "value"), "need 11 attributes, but SQS allows 10")
		named := withPayload("{}")
		named.Metadata.Set("a b", "value")
		assert.Contains(t, forwardOnce(t, publisher, quiet, s.topic, named).LastError, `key "a b"`)
		require.Zero(t, s.left(t, s.subscription), "a rejected message was sent")

		valid := withMetadata(room, "é")
		valid.Payload = []byte("a\t\r\n<&é\ufffd😀")
		require.Equal(t, outboxstore.Forwarded, forwardOnce(t, publisher, strictLogger(), s.topic, valid).State)

		s.staged++
		s.before = func(msg *message.Message) error {
			assert.Equal(t, valid.Payload, msg.Payload)
			assert.Subset(t, msg.Metadata, valid.Metadata)
			return nil
		}

		s.start()
		s.finish()
	}, "sqs", "sqs_fifo", "sns")
}

func defaultSQSPublisher(t *testing.T, s *service) message.Publisher {
	publisher, err := wmsqs.NewPublisher(wmsqs.PublisherConfig{AWSConfig: motoConfig(s.address)}, quiet)
	require.NoError(t, err)
	return publisher
}

type batchingPublisher struct{ message.Publisher }

func (p batchingPublisher) PublishEach(topic string, messages ...*message.Message) (errs []error) {
	for _, msg := range messages {
		errs = append(errs, p.Publish(topic, msg))
	}
	return errs
}

func TestAWSLimitsApplyToPublishEach(t *testing.T) {
	t.Parallel()

	s := newService(t, "sqs", transports["sqs"].start(t), time.Minute, 1)
	work := testdb.New(t).Work
	store := outboxstore.New(work)
	require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
		return store.Stage(ctx, s.topic, withPayload("\xc8"), message.NewMessage("text", []byte("{}")))
	}))
	f, err := outboxstore.NewForwarder(store, batchingPublisher{defaultSQSPublisher(t, s)}, outboxstore.ForwarderConfig{Logger: strictLogger(), MaxRejections: 1})
	require.NoError(t, err)

	var running sync.WaitGroup
	running.Go(func() { assert.NoError(t, f.Run(t.Context())) })
	t.Cleanup(running.Wait)

	s.await("both results", func() bool {
		rows, err := store.List(t.Context(), outboxstore.Filter{})
		require.NoError(t, err)
		return !slices.ContainsFunc(rows, func(r outboxstore.Row) bool { return r.State != outboxstore.Dead && r.State != outboxstore.Forwarded })
	})

	assert.Equal(t, 1, s.left(t, s.subscription))
}

func TestAWSLimitsApplyToTheDeadLetterMiddleware(t *testing.T) {
	t.Parallel()
	s := newService(t, "sqs", transports["sqs"].start(t), time.Minute, 1)
	deadLetter, err := attempts.DeadLetter(defaultSQSPublisher(t, s), s.topic, inboxkey.Config{Logger: quiet})
	require.NoError(t, err)
	_, err = deadLetter(func(*message.Message) ([]*message.Message, error) { return nil, errPlanned })(withPayload("\xc8"))
	assert.ErrorContains(t, err, "the payload is not valid UTF-8")
	assert.Zero(t, s.left(t, s.subscription))
}

func TestFIFOGroupIsValidForAnyOrderingKey(t *testing.T) {
	for key, want := range map[string]string{"order-1": "^order-1$", "São Paulo": "^[0-9a-f]{64}$", strings.Repeat("k", 129): "^[0-9a-f]{64}$"} {
		msg := withPayload("{}")
		outboxstore.SetOrderingKey(msg, key)
		sent, err := fifoMarshaler{}.Marshal(msg)
		require.NoError(t, err)
		assert.Regexp(t, want, *sent.MessageAttributes["message_group"].StringValue)
	}
}

func TestFIFODeadLetterKeepsItsGroup(t *testing.T) {
	msg := withPayload("{}")
	msg.Metadata.Set("message_group", "order-1")
	sent, err := fifoMarshaler{}.Marshal(msg)
	require.NoError(t, err)
	assert.Equal(t, "order-1", *sent.MessageAttributes["message_group"].StringValue)
}

type hexPublisher struct{ message.Publisher }

func (p hexPublisher) Publish(topic string, messages ...*message.Message) error {
	return p.Publisher.Publish(topic, message.NewMessage(messages[0].UUID, fmt.Appendf(nil, "%x", messages[0].Payload)))
}

type hexMarshaler struct{}

func (hexMarshaler) Marshal(msg *message.Message) (*types.Message, error) {
	return &types.Message{Body: aws.String(fmt.Sprintf("%x", msg.Payload))}, nil
}

func hexInput(_ context.Context, url wmsqs.QueueURL, msg *types.Message) (*sqs.SendMessageInput, error) {
	return &sqs.SendMessageInput{QueueUrl: aws.String(string(url)), MessageBody: aws.String(fmt.Sprintf("%x", *msg.Body))}, nil
}

func TestAWSMessageThatMayArriveIsRejectedOnlyUnderStrict(t *testing.T) {
	t.Parallel()

	cfg := motoConfig(servicetest.MotoURL(t))
	name := watermill.NewULID()
	require.NoError(t, createSQSQueue(t.Context(), cfg, name, time.Minute))
	require.NoError(t, createSNSSubscription(t.Context(), cfg, motoAccount, name, billing, time.Minute))
	_, err := sns.NewFromConfig(cfg).CreateTopic(t.Context(), &sns.CreateTopicInput{
		Name: aws.String(name + ".fifo"), Attributes: map[string]string{"FifoTopic": "true", "ContentBasedDeduplication": "true"},
	})
	require.NoError(t, err)

	toSNS, err := newSNSPublisher(cfg, motoAccount, quiet)
	require.NoError(t, err)
	toSNS = toSNS.(rawPublisher).Publisher
	assert.Equal(t, outboxstore.Dead, forwardOnce(t, toSNS, quiet, name, withPayload("\xc8")).State)

	toSQS := func(marshaler wmsqs.Marshaler, input wmsqs.GenerateSendMessageInputFunc) message.Publisher {
		publisher, err := wmsqs.NewPublisher(wmsqs.PublisherConfig{AWSConfig: cfg, Marshaler: marshaler, GenerateSendMessageInput: input}, quiet)
		require.NoError(t, err)
		return publisher
	}

	binary := withPayload("\xc8")
	grouped := withMetadata(8, "value")
	grouped.Metadata.Set(wmsns.MessageGroupIdMetadataField, "group")

	for _, c := range []struct {
		publisher    message.Publisher
		msg          *message.Message
		topic, event string
	}{
		{hexPublisher{toSQS(nil, nil)}, binary, name, "aws_message_invalid"},
		{toSQS(nil, hexInput), binary, name, "aws_message_invalid"},
		{toSNS, withMetadata(9, "value"), name, "sns_message_exceeds_sqs_limits"},
		{toSNS, grouped, name + ".fifo", "aws_deduplication_id_missing"},
		{batchingPublisher{toSNS}, grouped, name + ".fifo", "aws_deduplication_id_missing"},
	} {
		log := testlog.New()
		assert.Equal(t, outboxstore.Forwarded, forwardOnce(t, c.publisher, log, c.topic, c.msg).State, c.event)
		assert.True(t, log.Has("error", c.event), c.event)
		assert.Contains(t, forwardOnce(t, c.publisher, strictLogger(), c.topic, c.msg).LastError, c.event)
	}

	for _, marshaler := range []wmsqs.Marshaler{nil, sqsMarshaler{}} {
		assert.Contains(t, forwardOnce(t, toSQS(marshaler, nil), strictLogger(), name+".fifo", withPayload("{}")).LastError, "aws_deduplication_id_missing")
	}

	grouped.Metadata.Set(wmsns.MessageDeduplicationIdMetadataField, "id")
	assert.Equal(t, outboxstore.Forwarded, forwardOnce(t, toSNS, strictLogger(), name+".fifo", grouped).State)
	assert.Equal(t, outboxstore.Forwarded, forwardOnce(t, toSQS(hexMarshaler{}, nil), strictLogger(), name, binary).State)
}
