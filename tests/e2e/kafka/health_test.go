//go:build extended

package kafka_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/router/kafka"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
)

func (s *service) awaitReady(subscriber *kafka.Subscriber) {
	s.t.Helper()
	testutil.EventuallyNoError(s.t, "the subscriber's readiness", func() error {
		return subscriber.Ping(s.t.Context())
	}, testutil.Showing(s.log.String))
}

// withSilentSeeds returns topic with further addresses, which accept connections and never answer.
func withSilentSeeds(t *testing.T, topic *kafkatest.Topic) *kafkatest.Topic {
	extended := *topic
	for range 5 {
		silent, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		t.Cleanup(func() { silent.Close() })
		extended.Brokers = append([]string{silent.Addr().String()}, extended.Brokers...)
	}
	return &extended
}

// The timeout is so long that the test fails if any step waits for a silent address.
func TestB16_SilentSeedsDelayNeitherStartupNorReadiness(t *testing.T) {
	t.Parallel()

	s := withoutInbox(t, withSilentSeeds(t, kafkatest.New(t, 1)))
	s.send("a1")
	subscriber := s.subscriber(kafka.SubscriberConfig{Options: []kgo.Opt{kgo.RequestTimeoutOverhead(10 * time.Minute)}})
	ctx, cancel := context.WithTimeout(t.Context(), fixture.Timeout)
	defer cancel()

	require.NoError(t, subscriber.Ping(ctx))
	expect(t, s.subscribe(subscriber), "a1").Ack()

	for range 5 {
		require.NoError(t, subscriber.Ping(ctx))
	}
}

// Each client starts with only the seed that answers. The cluster then moves to the other address.
func TestB16_C15_ClientsReturnToTheOtherSeeds(t *testing.T) {
	t.Parallel()

	port, err := services.FreePort()
	require.NoError(t, err)
	first := kafkatest.NewFake(t, 1)
	first.Brokers = append(first.Brokers, fmt.Sprint("127.0.0.1:", port))
	s := withoutInbox(t, first)
	subscriber := s.subscriber(kafka.SubscriberConfig{})
	p := pubOpen(t, first, kafka.PublisherConfig{Timeout: pubTimeout})
	s.subscribe(subscriber)
	s.awaitReady(subscriber)
	testutil.EventuallyNoError(t, "the publisher's readiness", func() error {
		return p.Ping(t.Context())
	}, testutil.Showing(s.log.String))
	first.Fake.Close()
	second := kafkatest.NewFake(t, 1, kfake.Ports(port), kfake.SeedTopics(1, first.Name))
	testutil.EventuallyNoError(t, "a publish to the second cluster", func() error {
		return p.Publish(second.Name, pubMessages("1")...)
	}, testutil.Showing(s.log.String))

	s.await("a group member on the second cluster", func() bool {
		_ = subscriber.Ping(t.Context()) // notices the outage sooner than the subscriber's own checks
		group := second.Fake.GroupInfo(s.Name)
		return group != nil && len(group.Members) > 0
	})
}

func TestB16_ReadinessWaitsForTheFirstAssignment(t *testing.T) {
	t.Parallel()

	s := withoutInbox(t, kafkatest.NewFake(t, 1))
	joining := make(chan struct{})

	admit := make(chan struct{})
	noteJoin := sync.OnceFunc(func() { close(joining) }) // a control stays active while it sleeps
	s.Fake.ControlKey(kmsg.JoinGroup.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
		s.Fake.DropControl()
		noteJoin()
		s.Fake.SleepControl(func() { <-admit })
		return nil, nil, false
	})

	first := s.subscriber(kafka.SubscriberConfig{})
	s.subscribe(first)
	testutil.Receive(t, "the JoinGroup request", joining)
	err := first.Ping(t.Context())
	close(admit)
	require.ErrorContains(t, err, "has not joined its consumer group")

	s.awaitReady(first)

	spare := s.subscriber(kafka.SubscriberConfig{}) // either member gets no partition
	s.subscribe(spare)
	s.awaitReady(spare)
	s.awaitReady(first)
}

func TestReadinessNamesAMismatchOfBalancers(t *testing.T) {
	t.Parallel()

	s := withoutInbox(t, kafkatest.New(t, 1))
	eager := s.subscriber(kafka.SubscriberConfig{})
	s.subscribe(eager)
	s.awaitReady(eager)
	cooperative := s.subscriber(kafka.SubscriberConfig{Options: []kgo.Opt{kgo.Balancers(kgo.CooperativeStickyBalancer())}})
	s.subscribe(cooperative)
	testutil.EventuallyNoError(t, "a ping error that names the balancers", func() error {
		if result := fmt.Sprint(cooperative.Ping(t.Context())); !strings.Contains(result, "kgo.Balancers") {
			return fmt.Errorf("the ping returned %s", result)
		}
		return nil
	}, testutil.Showing(s.log.String))
	require.NoError(t, eager.Close())
	s.awaitReady(cooperative)
}

func TestB16_ReadinessFailsWhileCommitsKeepFailing(t *testing.T) {
	t.Parallel()

	s := withoutInbox(t, kafkatest.NewFake(t, 1))
	fault := s.Fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.OffsetCommit}, Err: kerr.OffsetMetadataTooLarge, Count: -1})
	s.send("a1")
	subscriber := s.subscriber(kafka.SubscriberConfig{})
	expect(t, s.subscribe(subscriber), "a1").Ack()

	s.await("a ping that reports the failed commits", func() bool {
		return errors.Is(subscriber.Ping(t.Context()), kerr.OffsetMetadataTooLarge)
	})
	require.Greater(t, fault.Hits(), 1, "a single failure is tolerated")

	fault.Remove()
	s.awaitReady(subscriber)
	require.EqualValues(t, 1, s.Committed(t, s.Name))
}

func TestB16_LagIncludesTheRecordsBehindAnOpenTransaction(t *testing.T) {
	t.Parallel()

	s := newService(t, kafkatest.New(t, 1))
	producer, err := kgo.NewClient(kgo.SeedBrokers(s.Brokers...), kgo.DefaultProduceTopic(s.Name),
		kgo.TransactionalID(s.Name), kgo.TransactionTimeout(10*time.Minute))
	require.NoError(t, err)
	defer producer.Close()

	s.send("a1")
	require.NoError(t, producer.BeginTransaction())
	require.NoError(t, producer.ProduceSync(t.Context(), keyed("open")).FirstErr())
	s.send("b1", "b2")

	s.run(s.native(), succeed)
	require.Equal(t, []string{"a1"}, s.awaitProcessed(1))

	s.awaitLag(3)
	require.NoError(t, producer.EndTransaction(t.Context(), kgo.TryAbort))
	require.Equal(t, []string{"a1", "b1", "b2"}, s.awaitProcessed(3))

	s.awaitLag(0)
}
